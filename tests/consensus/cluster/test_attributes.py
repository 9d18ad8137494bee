"""The cluster version rises to that of this release once no member is older."""

import pytest

from quorate.consensus.cluster.attributes import new_cluster_version


@pytest.mark.parametrize(
    ("current", "known", "expected"),
    [
        ("", {1}, "3.7.0"),
        ("", {1, None}, "3.7.0"),
        ("", {0, 1}, "3.6.0"),
        ("3.6.0", {0, 1}, ""),
        ("3.6.0", {1, None}, ""),
        ("3.6.0", {1}, "3.7.0"),
        ("3.7.0", {1}, ""),
        ("3.7.0", {1, None}, ""),
        ("3.7.0", {0, 1, None}, "3.6.0"),
    ],
)
def test_the_cluster_version_waits_for_the_oldest_member(current, known, expected):
    assert expected == new_cluster_version(current, known)
