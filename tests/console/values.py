"""Keys and values that a careless page would show wrongly."""

from quorate.wire.varints import varint

KEYS = {  # and how each is shown
    b"..": "..",
    b".": ".",
    b"odd/../up": "odd/../up",
    b"odd//twice": "odd//twice",
    b"odd/config ": "odd/config␣",
    b"odd/two\nlines": "odd/two↵lines",
    "odd/invoice\u202egnp.exe".encode(): "odd/invoiceU+202Egnp.exe",
    "odd/zero\u200bwidth\xa0".encode(): "odd/zeroU+200BwidthU+00A0",
    "odd/é".encode() + b"\xff\0": "odd/é\\xffU+0000",
    b"odd/';echo $(id) `id`;'": "odd/';echo $(id) `id`;'",
    b"odd/<img src=x>?a=1&b#c%41+[1-2]{x,y}": "odd/<img src=x>?a=1&b#c%41+[1-2]{x,y}",
}


def message(*fields: tuple[int, int | str | bytes]) -> bytes:
    """Protobuf of numbered fields."""
    parts = []
    for number, value in fields:
        if isinstance(value, int):
            parts += [varint(number << 3), varint(value)]
        else:
            data = value.encode() if isinstance(value, str) else value
            parts += [varint(number << 3 | 2), varint(len(data)), data]
    return b"".join(parts)


def stored(api_version: str, kind: str, content: bytes) -> bytes:
    """An object as Kubernetes stores it."""
    return b"k8s\0" + message((1, message((1, api_version), (2, kind))), (2, content))


def deployment(replicas: int, image: str = "nginx:1.27") -> bytes:
    label = message((1, "app"), (2, "web"))
    metadata = message((1, "web"), (2, ""), (3, "shop"), (8, message((1, 1_790_000_000))), (11, label))
    limits = message((1, message((1, "memory"), (2, message((1, "256Mi"))))))
    container = message((1, "web"), (2, image), (6, message((3, 80), (4, "TCP"))), (8, limits))
    template = message((1, message((11, label))), (2, message((2, container), (3, "Always"))))
    spec = message((1, replicas), (2, message((1, label))), (3, template), (4, message((1, "RollingUpdate"))))
    return stored("apps/v1", "Deployment", message((1, metadata), (2, spec)))
