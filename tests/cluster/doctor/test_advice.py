"""Advice that depends on the situation, followed literally: space, a lost majority, peer URLs, rights."""

import shlex
from functools import partial

from harness.deadlines import wait_until
from harness.nodes import servers
from quorate.node.tls.certificates import Purpose, Subject
from quorate.testing.ports import free_ports
from tests.cluster.doctor.sites import USERS, WITHIN_S, Site, ask_command, faults, site

QUOTA = "--quota-backend-bytes=4000000"
VALUE = b"x" * 50_000


def fill_quota(plain: Site, key: str) -> None:
    assert any(plain.http("PUT", f"/v1/keys/{key.format(n)}", content=VALUE).status_code == 429 for n in range(500))


def test_history_that_fills_the_quota_is_dropped() -> None:
    with site(1, QUOTA) as plain:
        fill_quota(plain, "one")
        plain.paste(*plain.named("no-space")["commands"])
        plain.wait_well()


def test_keys_that_fill_the_quota_cost_no_history() -> None:
    with site(1, QUOTA) as plain:
        for value in b"12":
            plain.http("PUT", "/v1/keys/kept", content=bytes([value]))
        revision = plain.nodes[0].status()["revision"] - 1
        fill_quota(plain, "live/{}")
        finding = plain.named("no-space", by=("route", "command"))
        usage, deletion = finding["commands"]
        assert "live/" in plain.paste(usage)
        assert plain.run(deletion).returncode  # without a prefix
        node = plain.nodes[0]
        node.stop()
        node.flags += (next(word for word in finding["text"].split() if word.startswith("--quota")).rstrip(";"),)
        node.start()
        plain.paste(*plain.named("no-space")["commands"])
        plain.wait_well()
        assert 200 == plain.http("GET", f"/v1/keys/kept?revision={revision}").status_code
        fill_quota(plain, "more/{}")
        plain.paste(*plain.named("no-space")["commands"], UNWANTED_PREFIX="more/")
        wait_until(lambda: "history" == plain.named("no-space")["facts"]["cause"], "the deleted keys count as history")
        plain.paste(*plain.named("no-space")["commands"])
        plain.wait_well()


def test_a_survivor_is_restored_from_a_newer_backup(tmp_path) -> None:
    with site(3, f"--backup-to={tmp_path / 'a backup'}") as plain:
        survivor, *others = plain.nodes
        wait_until(lambda: survivor.metric("quorate_backup_revision"), "there is a backup")
        survivor.stop()
        others[0].wait_ready()
        for number in range(20):
            plain.http("PUT", f"/v1/keys/{number}", others[0]).raise_for_status()
        revision = others[0].status()["revision"]
        wait_until(lambda: others[0].metric("quorate_backup_revision") >= revision, "the backup has the writes")
        for node in others:
            node.kill()
        survivor.start()
        wait_until(lambda: "would lose" in plain.named("no-majority")["text"], "the advice names the loss", WITHIN_S)
        (command,) = plain.named("no-majority")["commands"]
        survivor.stop()
        plain.paste(command)
        survivor.flags += tuple(
            word for word in shlex.split(command, comments=True) if word.startswith(("--data-dir", "--initial"))
        )
        survivor.start_and_wait()
        assert 200 == plain.http("GET", "/v1/keys/19").status_code
        survivor.stop()


def test_a_survivor_without_a_backup_is_recovered() -> None:
    with site(2) as plain:
        survivor, other = plain.nodes
        other.kill()
        commands = plain.named("no-majority")["commands"]
        survivor.stop()
        (keep,) = (line for line in plain.paste(*commands).splitlines() if "--keep" in line and "quorateutl" in line)
        plain.paste(keep)
        survivor.start_and_wait()


def test_a_wrong_peer_url_is_corrected_before_a_promotion() -> None:
    with site(1) as plain:
        node = servers.newcomer(plain.cluster, "new")
        plain.nodes.append(node)
        wrong = f"http://127.0.0.1:{free_ports(1)[0]}"
        plain.paste(f"quoratectl member add new --learner --peer-urls {wrong}")
        cluster = f"--initial-cluster={plain.nodes[0].name}={plain.nodes[0].peer_url},new={wrong}"
        node.flags += (f"--initial-advertise-peer-urls={wrong}", cluster)
        node.start()
        wait_until(lambda: node.peer_url in str(plain.named("peer-url")["commands"]), "it names the right URL")
        finding = plain.named("peer-url")
        assert wrong in finding["text"]
        assert "promote" not in str(plain.command())
        plain.paste(*finding["commands"])
        plain.paste(*plain.named("learner")["commands"])
        plain.wait_well()


def test_each_kind_of_caller_gets_commands_that_work_and_no_more_facts() -> None:
    with site(2, has_tls=True) as secured:
        secured.paste("quoratectl user add alice:other")
        cert, key, _ = secured.authority.files("alice", Subject("alice"), Purpose.CLIENT)
        alice = secured.authority.dialler(cert, key)
        assert "settings" in secured.http("GET", "/v1/status").json()
        assert "settings" not in secured.http("GET", "/v1/status", verify=alice).json()
        token = secured.http("POST", "/v1/session", json={"name": "root", "password": "secret"}).json()["token"]
        wait_until(lambda: not faults(secured.route(verify=alice)), "the route examines all members")
        files = [f"--cacert={secured.authority.ca_file}", f"--cert={cert}", f"--key={key}"]
        as_alice = {"ETCDCTL_CERT": cert, "ETCDCTL_KEY": key}

        def saving(findings) -> str:
            assert "secret" not in str(findings)
            return "echo secret | " + next(each["commands"][0] for each in findings if each["type"] == "no-backup")

        secured.paste(saving(secured.route(verify=alice)), **as_alice)
        secured.paste(saving(secured.route(verify=alice, headers={"authorization": token})), **as_alice)
        secured.paste(saving(ask_command(secured.url(), **secured.exported | as_alice)), **as_alice)
        secured.paste(
            "unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY; "
            + saving(ask_command(secured.url(), *files, "--user=root:secret"))
        )


def test_a_caller_without_a_login_learns_only_of_the_fault() -> None:
    with site(1) as plain:
        plain.paste(*(f"quoratectl {words}" for words in USERS))
        node = plain.nodes[0]
        assert 401 == plain.http("GET", "/v1/doctor").status_code
        plain.paste(f"quorate supervisorctl --name={node.name} stop storage")
        plain.named("down")
        shown = "".join(plain.http("GET", f"/v1/{path}").text for path in ("status", "members", "doctor"))
        assert node.name not in shown
        assert str(node.data_dir) not in shown


def test_the_route_asks_all_members_for_a_caller_with_a_token() -> None:
    with site(3) as plain:
        plain.paste(*(f"quoratectl {words}" for words in USERS))
        session = plain.http("POST", "/v1/session", json={"name": "root", "password": "secret"}).json()
        route = partial(plain.route, headers={"authorization": session["token"]})
        wait_until(lambda: "well" in [each["type"] for each in route()], "all have answered")
        _, second, third = plain.nodes
        third.kill()
        wait_until(lambda: "ETCD_DISCOVERY_USER" in str(route()), "the member is missed")
        second.kill()
        assert [] == plain.named("no-majority")["commands"]  # without a login, and so without the others' addresses
        assert "recover" in ask_command(",".join(map(plain.url, plain.nodes)))[0]["text"]


def test_only_root_sees_the_errors_of_the_backup(tmp_path) -> None:
    (tmp_path / "customer").touch()
    with site(2, f"--backup-to={tmp_path / 'customer' / 'backup'}") as plain:
        first, second = plain.nodes

        def shown(**login: str) -> str:
            """The findings about the backup."""
            headers = {"authorization": plain.http("POST", "/v1/session", json=login).json()["token"]} if login else {}
            findings = plain.http("GET", "/v1/status", headers=headers).json().get("findings", [])
            return "".join(str(each) for each in findings if each["type"].startswith("backup-"))

        second.kill()
        wait_until(lambda: not first.metric("etcd_server_has_leader"), "there is no leader")
        wait_until(lambda: "customer" in shown(), "all see the reason while users are not checked")
        second.start()
        first.wait_ready()
        plain.paste(*(f"quoratectl {words}" for words in ("user add ann:other", *USERS)))
        wait_until(lambda: "customer" in shown(name="root", password="secret"), "root sees the reason")
        for_ann = shown(name="ann", password="other")
        second.kill()
        wait_until(shown, "a member without a leader needs no login")
        for_anybody = shown()
        assert [(True, False)] * 2 == [("only root" in text, "customer" in text) for text in (for_ann, for_anybody)]


def test_two_servers_with_one_id_are_told_from_one_server_with_two_addresses() -> None:
    with site(1) as plain:
        node = plain.nodes[0]
        assert [] == faults(ask_command(f"{node.endpoint},{plain.url()}"))
        with site(1, start=False) as other:
            twin = other.nodes[0]
            twin.flags += (
                f"--name={node.name}",
                f"--initial-advertise-peer-urls={node.peer_url}",
                f"--initial-cluster={node.name}={node.peer_url}",
                f"--advertise-client-urls={plain.url()}",
            )
            other.cluster.start()
            assert ["same-id"] == [each["type"] for each in ask_command(f"{plain.url()},{other.url()}")]


def test_a_learner_that_accepts_no_login_is_examined_through_another_member() -> None:
    with site(1) as plain:
        node = servers.newcomer(plain.cluster, "new")
        plain.nodes.append(node)
        plain.paste(
            *(f"quoratectl {words}" for words in (f"member add new --learner --peer-urls {node.peer_url}", *USERS))
        )
        node.flags += (f"--initial-cluster={plain.nodes[0].name}={plain.nodes[0].peer_url},new={node.peer_url}",)
        node.start()
        plain.exported["ETCDCTL_USER"] = "root:secret"
        wait_until(lambda: not faults(plain.command()), "there is no fault", WITHIN_S)
        assert "promote" in plain.named("learner", by=("command",))["commands"][0]


def test_members_whose_client_urls_serve_only_grpc_are_examined_through_one_http_url() -> None:
    with site(2, start=False) as plain:
        urls = [f"http://127.0.0.1:{port}" for port in free_ports(2)]
        for node, url in zip(plain.nodes, urls, strict=True):
            node.flags += (f"--listen-client-http-urls={url}",)
            node.start()
        wait_until(lambda: (found := ask_command(urls[0])) and not faults(found), "there is no fault", WITHIN_S)
        assert "give one of --listen-client-http-urls" in plain.run("quoratectl doctor").stderr
