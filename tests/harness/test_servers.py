"""The server that is measured is the one that was named."""

import pytest

from harness.nodes import servers


def test_a_directory_without_quorate_is_refused_and_left_unchanged(tmp_path):
    with pytest.raises(servers.NotInstalledError, match="not a checkout"):
        servers.product(str(tmp_path))
    assert [] == list(tmp_path.iterdir())
