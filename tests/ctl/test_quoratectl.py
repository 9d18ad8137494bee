"""The command line without a server: prefixes, flags, environment, formats and exit statuses."""

import asyncio
import io
import os
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from harness.tls.authority import Authority
from quorate.ctl import quoratectl
from quorate.ctl.failures import Failure
from quorate.ctl.importer.users_and_roles import read_passwords
from quorate.ctl.keys.kv import put_request
from quorate.ctl.output.go_json import Json
from quorate.ctl.settings import Settings, credentials
from quorate.node.tls.certificates import Purpose, Subject
from quorate.proto import rpc_pb2 as rpc
from tests.ctl.offline import assert_refused, utl, utl_ok

NO_PORT = "port of a URL must be at most 65535: http://a:99999"


@pytest.fixture(autouse=True)
def _no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in [name for name in os.environ if name.startswith("ETCDCTL_")]:
        monkeypatch.delenv(name)


def run(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str, str]:
    status = quoratectl.run(list(arguments))
    captured = capsys.readouterr()
    return status, captured.out, captured.err


@pytest.mark.parametrize("command", sorted(quoratectl.COMMANDS))
def test_every_command_has_help(capsys: pytest.CaptureFixture[str], command: str) -> None:
    status, out, _ = run(capsys, command, "--help")
    assert status == 0
    assert out.startswith(f"Usage: quoratectl {command}")


def test_a_command_may_be_shortened_until_it_is_ambiguous(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(capsys, "vers")[1].startswith("quoratectl version: ")
    status, _, err = run(capsys, "e")
    assert (status, err.splitlines()[0]) == (1, 'Error: unknown command "e" for "quoratectl"')


@pytest.mark.parametrize(
    ("word", "meant"), [("ls", "get --prefix --keys-only"), ("delete", "del"), ("mermber", "member"), ("set", "put")]
)
def test_a_command_of_etcds_first_api_or_a_misspelled_one_names_the_right_one(capsys, word, meant):
    assert run(capsys, word, "a")[2].splitlines()[1] == f"Did you mean 'quoratectl {meant}'?"


def test_words_without_effect_are_named(capsys: pytest.CaptureFixture[str]) -> None:
    request = put_request(("greeting", "hello", "big", "world"), "0", False, False, False)
    assert (request.key, request.value) == (b"greeting", b"hello")
    assert capsys.readouterr().err.startswith("Warning: ignoring 'big world'")
    Settings.gather({"password": "p"}, {})
    assert capsys.readouterr().err == "Warning: --password has no effect without --user.\n"


@pytest.mark.parametrize(
    ("arguments", "status", "text"),
    [
        (["get", "a", "--nosuch"], 1, "unknown flag: --nosuch"),
        (["get", "a", "--limit"], 1, "flag needs an argument: --limit"),
        (
            ["get", "a", "--rev", "x"],
            1,
            'invalid argument "x" for "--rev" flag: strconv.ParseInt: parsing "x": invalid syntax',
        ),
        (
            ["get", "a", "--prefix=maybe"],
            1,
            'invalid argument "maybe" for "--prefix" flag: strconv.ParseBool: parsing "maybe": invalid syntax',
        ),
        (
            ["--command-timeout", "x", "get", "a"],
            1,
            'invalid argument "x" for "--command-timeout" flag: time: invalid duration "x"',
        ),
        (["put"], 128, "put command needs 1 argument and input from stdin or 2 arguments"),
        (["put", "a", "b", "-w", "xml"], 4, "unsupported output format"),
        (["get", "a", "--endpoints", ""], 2, "etcdclient: no available endpoints"),
        (["put", "a", "b", "--cacert", "/no/such/file"], 1, "open /no/such/file: no such file or directory"),
        (["check", "perf", "--load", "z"], 4, "unknown load option z"),
        (["make-mirror"], 128, "make-mirror takes one destination argument"),
        (["make-mirror", "x:1", "--max-txn-ops", "0"], 128, "`--max-txn-ops` has to be at least 1"),
        (["put", "a", "b", "-w=xml"], 4, "unsupported output format"),
        (
            ["member", "add", "m", "--peer-urls", "http://a:99999"],
            1,
            NO_PORT,
        ),
        (
            ["member", "update", "1", "--peer-urls=127.0.0.1:2380"],
            1,
            "URL scheme must be http, https, unix, or unixs: 127.0.0.1:2380",
        ),
        (["get", "a", "--min-mod-rev=5", "--max-mod-rev", "4"], 4, "getMinModRev(=5) > getMaxModRev(=4)"),
        (
            ["snapshot", "status", "x", "-w", "xml"],
            1,
            "quoratectl works on running clusters; use `quorateutl snapshot status`",
        ),
        (["defrag", "--data-dir=d"], 1, "quoratectl works on running clusters; use `quorateutl defrag --data-dir d`"),
        (
            ["get", "a", "--auth-jwt-token=t", "--user=u:p"],
            128,
            "`--auth-jwt-token` cannot be set together with `--user` or `--password`",
        ),
        (["get", "a", "--prefx"], 1, "unknown flag: --prefx; did you mean --prefix?"),
        (["get", "a", "\u2013prefix"], 1, '"\u2013prefix" begins with a typographic dash; write --prefix'),
        (["get", "a", "-w", "xml", "-prefix"], 4, "unsupported output format"),
        (
            ["get", "a", "--endpoints", "a:1;b:1"],
            1,
            'endpoint "a:1;b:1": separate endpoints by commas',
        ),
        (["watch", "a", "b", "--prefix"], 128, "`range_end` and `--prefix` are mutually exclusive"),
    ],
)
def test_errors_have_the_exit_status_of_etcdctl(capsys, arguments, status, text):
    ended, out, err = run(capsys, *arguments)
    assert (ended, err.splitlines()[0], out) == (status, f"Error: {text}", "")


def test_an_unusable_tls_file_is_named_before_any_connection(capsys, tmp_path):
    authority = Authority(tmp_path, "Good")
    cert, key, issued = authority.files("Own", Subject("own"), Purpose.CLIENT)
    _, other_key, _ = authority.files("Other", Subject("other"), Purpose.CLIENT)
    nothing, locked = str(tmp_path / "nothing.pem"), str(tmp_path / "locked.pem")
    Path(nothing).write_text("nothing")
    secret = serialization.BestAvailableEncryption(b"secret")
    pem = issued.key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, secret)
    Path(locked).write_bytes(pem)
    for flags, text in (
        (["--cacert", nothing], f"{nothing}: no certificate of an authority in PEM"),
        (["--cacert", str(tmp_path)], f"{tmp_path}: is a directory"),
        (["--cert", cert, "--key", other_key], f"{other_key}: not the key of {cert}"),
        (["--cert", nothing, "--key", key], f"{nothing}: no certificate in PEM"),
        (["--cert", cert, "--key", nothing], f"{nothing}: no private key in PEM"),
        (["--cert", cert, "--key", locked], f"{locked}: locked with a passphrase; take that off the key"),
    ):
        ended = run(capsys, "get", "a", "--endpoints", "https://127.0.0.1:1", *flags)
        assert ended == (1, "", f"Error: open {text}\n")


def test_an_empty_password_is_rejected(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO(""))
    assert run(capsys, "user", "add", "alice") == (128, "Password of alice: ", "Error: empty password\n")


def test_global_flags_may_stand_before_and_after_the_command(capsys: pytest.CaptureFixture[str]) -> None:
    for arguments in (["-w", "xml", "get", "a"], ["get", "-w", "xml", "a"], ["get", "a", "--write-out=xml"]):
        assert run(capsys, *arguments)[::2] == (4, "Error: unsupported output format\n")


def test_settings_come_from_flags_and_then_from_the_environment() -> None:
    settings = Settings.gather(
        {"endpoints": ("a:1,b:2", "c:3"), "hex": True}, {"ETCDCTL_COMMAND_TIMEOUT": "1m", "ETCDCTL_DEBUG": "false"}
    )
    assert settings.endpoints == ("a:1", "b:2", "c:3")
    assert (settings.hex, settings.command_timeout, settings.write_out) == (True, 60.0, "simple")


def test_quotes_around_variables_are_dropped_except_in_passwords() -> None:
    found = Settings.gather({}, {"ETCDCTL_ENDPOINTS": '"a:1,b:2"', "ETCDCTL_PASSWORD": '"p"'})
    assert (found.endpoints, found.password) == (("a:1", "b:2"), '"p"')


def test_a_variable_beside_its_flag_is_fatal(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(Failure):
        Settings.gather({"endpoints": ("a:1",)}, {"ETCDCTL_ENDPOINTS": "b:1"})
    assert "conflicting environment variable is shadowed by corresponding command-line flag" in capsys.readouterr().err


def test_an_unknown_variable_causes_a_warning_except_the_api_version(capsys: pytest.CaptureFixture[str]) -> None:
    Settings.gather({}, {"ETCDCTL_API": "3", "ETCDCTL_WATCH_KEY": "k"})
    assert capsys.readouterr().err == ""
    Settings.gather({}, {"ETCDCTL_NOSUCH": "1"})
    assert '"environment-variable":"ETCDCTL_NOSUCH=1"' in capsys.readouterr().err


def test_tls_is_used_if_its_files_or_flags_are_given() -> None:
    assert Settings().tls() is None
    assert Settings(cacert="ca.pem").tls() is not None
    assert Settings(insecure_transport=False).tls() is not None
    assert Settings(insecure_skip_tls_verify=True).tls() is None
    assert Settings(insecure_skip_tls_verify=True, endpoints=("https://a:1",)).tls() is not None


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish", "powershell"])
def test_completion_scripts_call_this_program(capsys: pytest.CaptureFixture[str], shell: str) -> None:
    status, out, _ = run(capsys, "completion", shell)
    assert status == 0
    assert "_QUORATECTL_COMPLETE" in out


def test_help_loads_no_command_and_no_grpc() -> None:
    check = (
        "import sys\n"
        "from quorate.ctl import quoratectl\n"
        "quoratectl.run(['--help'])\n"
        "print(sorted({'grpc', 'google.protobuf', 'quorate.ctl.keys.kv'} & set(sys.modules)), file=sys.stderr)"
    )
    ran = subprocess.run([sys.executable, "-c", check], capture_output=True, text=True, check=True, env=_environment())
    assert ran.stderr.strip() == "[]"


SHORT_COMMANDS = ("put k v", "get k", "del k", "lease grant 5", "member list", "endpoint status", "user list")
NEEDED = {  # of packages that are slow to import as a whole
    "quorate.client": {
        *("connection", "endpoints", "errors", "lease", "methods", "ranges", "tls", "transport"),
    },
    "quorate.proto": {
        "auth_pb2",
        "frames",
        "health_pb2",
        "kv_pb2",
        "methods",
        "rpc_pb2",
        "v3election_pb2",
        "v3lock_pb2",
    },
}


@pytest.mark.parametrize("line", SHORT_COMMANDS)
def test_a_short_command_imports_only_what_it_needs(line: str, tmp_path: Path) -> None:
    """The imports are most of the time of such a command."""
    check = (
        "import atexit, sys; before = set(sys.modules); atexit.register(lambda: print(*set(sys.modules) - before))\n"
        "from quorate.ctl.start import quoratectl; quoratectl()"
    )
    words = ["--endpoints", f"unix://{tmp_path}/absent", "--command-timeout", "1ms", *line.split()]
    ran = subprocess.run([sys.executable, "-c", check, *words], capture_output=True, text=True, env=_environment())
    assert "context deadline exceeded" in ran.stderr
    loaded = set(ran.stdout.split())
    libraries = {name.partition(".")[0] for name in loaded} - sys.stdlib_module_names
    assert libraries == {"click", "google", "hpack", "quorate"}
    for package, needed in NEEDED.items():
        assert {name.split(".")[2] for name in loaded if name.startswith(f"{package}.")} <= needed
    assert len(loaded & {place.partition(":")[0] for place, _ in quoratectl.COMMANDS.values()}) == 1


def _environment() -> dict[str, str]:
    return os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish", "powershell"])
def test_the_offline_tool_has_completion_scripts_too(shell: str) -> None:
    written = utl_ok("completion", shell)
    assert "_QUORATEUTL_COMPLETE" in written.stdout


@pytest.mark.parametrize(
    ("program", "line", "expected"),
    [("quoratectl", "quoratectl mem", "member"), ("quorateutl", "quorateutl snapshot res", "restore")],
)
def test_a_shell_gets_completions_for_a_word(program: str, line: str, expected: str) -> None:
    asked = {f"_{program.upper()}_COMPLETE": "bash_complete", "COMP_WORDS": line, "COMP_CWORD": str(line.count(" "))}
    start = f"import sys; sys.argv = ['{program}']; from quorate.ctl.{program} import main; main()"
    ran = subprocess.run(
        [sys.executable, "-c", start], capture_output=True, text=True, check=True, env=_environment() | asked
    )
    assert ran.stdout == f"plain,{expected}\n"


def test_an_empty_variable_counts_as_unset(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    found = Settings.gather({}, {"ETCDCTL_ENDPOINTS": "", "ETCDCTL_DIAL_TIMEOUT": ""})
    assert (found.endpoints, found.dial_timeout) == (("127.0.0.1:2379",), 2.0)
    assert '"environment-variable":"ETCDCTL_ENDPOINTS="' in capsys.readouterr().err


def test_shown_settings_contain_no_password(capsys: pytest.CaptureFixture[str]) -> None:
    Settings.gather({"debug": True, "user": "root:secret"}, {"ETCDCTL_PASSWORD": "secret"})
    shown = capsys.readouterr().err
    assert "secret" not in shown
    assert "ETCDCTL_USER=root:***" in shown


def test_a_password_is_asked_for_once(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(sys, "stdin", io.StringIO("first\nsecond\nthird\n"))
    settings = Settings(user="once")
    for _ in range(2):
        credentials(settings.user, settings.password, settings.prompt)
    assert credentials("once", "", settings.prompt) == ("once", "first")
    assert credentials("once", "", "Destination Password: ") == ("once", "second")
    assert capsys.readouterr().out == "Password: Destination Password: "


def test_identities_in_hexadecimal_need_no_header(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    Json(hex_wanted=True).members(rpc.MemberListResponse(members=[rpc.Member(name="proxy")]))
    Json(hex_wanted=True).members(rpc.MemberListResponse())
    assert capsysbinary.readouterr().out == b'{"members":[{"name":"proxy"}]}\n{}\n'


def test_help_explains_each_command_without_the_global_flags(capsys: pytest.CaptureFixture[str]) -> None:
    _, every, _ = run(capsys, "help")
    assert every == run(capsys, "--help")[1]
    assert "Key-value commands:" in every
    assert all(f"  {name} " in every for name in quoratectl.COMMANDS)
    status, out, _ = run(capsys, "help", "member", "add")
    assert (status, out) == (0, run(capsys, "member", "add", "--help")[1])
    assert "--learner" in out
    assert "--endpoints" not in out
    assert "--endpoints" in run(capsys, "options")[1]
    assert run(capsys, "help", "nosuch")[2].startswith('Error: unknown command "nosuch" for "quoratectl"')


def test_numbers_are_parsed_as_by_pflag(capsys: pytest.CaptureFixture[str]) -> None:
    for text, number in (("010", 8), ("0x10", 16), ("1_000", 1000)):
        wrong = ["get", "a", f"--min-mod-rev={text}", "--max-mod-rev=1"]
        assert run(capsys, *wrong)[2] == f"Error: getMinModRev(={number}) > getMaxModRev(=1)\n"


def test_identities_are_in_hexadecimal_for_every_change_of_members(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    header, member = rpc.ResponseHeader(cluster_id=255), rpc.Member(ID=254)
    Json(hex_wanted=True).member_add(rpc.MemberAddResponse(header=header, member=member, members=[member]))
    Json(hex_wanted=True).member_change("", 1, rpc.MemberPromoteResponse(header=header, members=[member]))
    added, promoted = capsysbinary.readouterr().out.splitlines()
    assert added == b'{"header":{"cluster_id":"ff"},"member":{"ID":"fe"},"members":[{"ID":"fe"}]}'
    assert promoted == b'{"header":{"cluster_id":"ff"},"members":[{"ID":"fe"}]}'


def test_options_of_the_offline_tool_are_parsed_as_by_pflag(tmp_path: Path) -> None:
    missing = f"Error: open {tmp_path}/none: no such file or directory\n"
    file = f"{tmp_path}/none"
    for words in (
        ["snapshot", "status", file, "-w=json"],
        ["-wjson", "snapshot", "status", file],
        ["snap", "stat", "--write-out=json", file],
        ["snapshot", "restore", "--skip-hash-check=true", "--mark-compacted=false", f"--data-dir={tmp_path}/d", file],
        ["--timeout=5s", "snapshot", "status", file],
    ):
        ended = utl(*words)
        assert ended.exit_code == 1, words
        assert ended.output.endswith(missing), words
    assert utl("snapshot", "restore", "--skip-hash-check=maybe", file).exit_code == 2
    assert "invalid duration" in utl("--timeout=soon", "snapshot", "status", file).output
    by_command, by_flag = utl("help", "snapshot", "restore"), utl("snapshot", "restore", "--help")
    assert (by_command.exit_code, by_command.output) == (by_flag.exit_code, by_flag.output)


def test_members_without_a_scheme_are_not_restored(tmp_path: Path) -> None:
    (tmp_path / "backup").write_bytes(b"not looked at")
    for option in ("--initial-cluster=m=127.0.0.1:1", "--initial-advertise-peer-urls=127.0.0.1:1"):
        refused = utl("snapshot", "restore", f"{tmp_path}/backup", "--name=m", f"--data-dir={tmp_path}/m", option)
        assert_refused(refused, "URL scheme must be http, https, unix, or unixs: 127.0.0.1:1", status=128)
    assert not (tmp_path / "m").exists()


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_of_passwords_may_come_from_windows(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "passwords").write_bytes("älice:geheim\r\nbob\r\n\r\n".encode(encoding))
    assert read_passwords(tmp_path / "passwords") == {"älice": "geheim", "bob": None}


def test_a_file_of_passwords_in_a_legacy_code_page_is_refused_with_the_line(tmp_path: Path) -> None:
    (tmp_path / "passwords").write_bytes("bob:x\nälice:geheim\n".encode("cp1252"))
    with pytest.raises(Failure, match="line 2 is not in UTF-8; save it as UTF-8"):
        read_passwords(tmp_path / "passwords")
    (tmp_path / "passwords").write_text("bob:x\ralice:geheim \r")
    with pytest.raises(Failure, match=r"line 2 of .* ends with a space"):
        read_passwords(tmp_path / "passwords")


def test_a_token_of_another_issuer_is_sent_unchanged() -> None:
    async def sent() -> str | None:
        client = Settings.gather({}, {"ETCDCTL_AUTH_JWT_TOKEN": "header.payload.signature"}).client()
        try:
            return await client.connection.sign_in()
        finally:
            await client.close()

    assert asyncio.run(sent()) == "header.payload.signature"
