"""Our text of metrics means the same as that of Prometheus' library."""

from types import SimpleNamespace

from hypothesis import given
from hypothesis import strategies as st
from prometheus_client import ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily

from quorate.node import metrics
from quorate.node.buckets import Buckets

LABELS = ("b", "a")


def read(text):
    """Each line, with its value as a number. The api worker merges samples by the text before the value."""
    lines = text.split("\n")[:-1]
    return [line if line[0] == "#" else (line.rpartition(" ")[0], float(line.rpartition(" ")[2])) for line in lines]


def of_library(*families):
    return generate_latest(SimpleNamespace(collect=lambda: families)).decode()


@given(st.tuples(st.text('a"\\\n {é'), st.text()), st.floats(0, 1e30) | st.booleans() | st.integers(-(2**64), 2**64))
def test_each_kind_is_written_as_the_library_writes_it(labels, value):
    buckets = Buckets(0.001, 2, 4)
    buckets.add(abs(value))
    ours = [make("m", "Text.", labels=LABELS) for make in (metrics.gauge, metrics.counter, metrics.histogram)]
    kinds = (GaugeMetricFamily, CounterMetricFamily, HistogramMetricFamily)
    theirs = [make("m", "Text.", labels=LABELS) for make in kinds]
    for kind in (0, 1):
        ours[kind].add(labels, value)
        theirs[kind].add_metric(labels, value)
    ours[2].add_buckets(labels, buckets.cumulated(), buckets.total)
    theirs[2].add_metric(labels, buckets.cumulated(), buckets.total)
    ours.append(metrics.gauge("plain", "Text.", value))
    assert read(of_library(*theirs, GaugeMetricFamily("plain", "Text.", value))) == read(metrics.render(ours))


def test_a_process_has_the_metrics_of_the_library():
    texts = of_library(*ProcessCollector(registry=None).collect()), metrics.render(metrics.of_process())
    theirs, ours = ({each[0]: each[1] for each in read(text) if isinstance(each, tuple)} for text in texts)
    assert theirs.keys() == ours.keys()
    for name in ("process_start_time_seconds", "process_max_fds"):
        assert theirs[name] == ours[name]
    for name, value in theirs.items():
        assert value / 2 <= ours[name] <= value * 2, name
