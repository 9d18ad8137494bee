"""Export and import of a folder, and the doctor on the page of the cluster."""

import pytest
from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect

from harness.nodes.cluster import quorate_cluster
from tests.cluster.doctor.sites import site
from tests.console.conftest import Visitor, call, put
from tests.console.test_pages import RULES


def test_a_folder_is_exported_imported_and_taken_back(visitor, base, tmp_path):
    put(base, b"moved/<b>a", "1")
    put(base, b"moved/b", "2")
    page = visitor.open("#/keys/folder/moved%2F")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Export…").click()
    expect(dialog).to_contain_text("The file gets 2 keys")
    dialog.get_by_label("Format").select_option("yaml")
    page.screenshot(path=tmp_path / "export.png")
    with page.expect_download() as saved:
        dialog.get_by_role("button", name="Download").click()
    saved.value.save_as(file := tmp_path / saved.value.suggested_filename)
    assert ".yaml" == file.suffix
    put(base, b"moved/<b>a", "other")
    put(base, b"moved/c", "3")
    page.get_by_role("button", name="Import…").click()
    dialog.get_by_label("File", exact=True).set_input_files(file)
    dialog.get_by_role("checkbox").check()
    expect(dialog).to_contain_text("0 added, 1 changed, 1 deleted, 1 unchanged")
    expect(dialog).to_contain_text("changed moved/<b>a newer than the file")
    expect(dialog.get_by_role("button", name="Change 2 keys")).to_have_count(0)
    dialog.get_by_role("combobox").select_option("keep")
    expect(dialog).to_contain_text("and are kept: moved/<b>a, moved/c")
    dialog.get_by_role("combobox").select_option("overwrite")
    expect(dialog).to_contain_text("and are reverted: moved/<b>a, moved/c")
    assert [] == Axe().run(page, options=RULES).response["violations"]
    page.screenshot(path=tmp_path / "import.png")
    put(base, b"moved/unseen", "4")
    visitor.expected.append("409")
    dialog.get_by_role("button", name="Change 2 keys").click()
    expect(dialog).to_contain_text("moved/unseen was changed since the preview")
    dialog.get_by_role("button", name="Change 3 keys").click()
    expect(dialog).to_contain_text("Imported")
    assert ["1", "2"] == [each["value"] for each in call(base, "GET", "/keys?prefix=moved/")["keys"]]
    dialog.get_by_role("button", name="Undo…").click()
    dialog.get_by_role("button", name="3 keys").click()
    expect(dialog).to_have_count(0)
    assert 4 == call(base, "GET", "/keys?prefix=moved/")["count"]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("locale", "well", "silent"), [("en", "answered", "does not answer"), ("zh", "均已应答", "没有应答")]
)
def test_the_doctor_names_the_command_for_a_lost_member(browser, tmp_path, locale, well, silent):
    with quorate_cluster(3) as cluster:
        visitor = Visitor(browser, f"http://{cluster.leader().endpoint}", {"locale": locale})
        lost = next(node for node in cluster.nodes if node.endpoint not in visitor.base)
        page = visitor.open("#/cluster")
        page.get_by_role("button", name="Examine all members").or_(page.get_by_text("检查所有成员")).click()
        expect(page.locator(".advice")).to_contain_text(well)
        lost.kill()
        expect(page.locator(".advice")).to_contain_text(f"{lost.name} {silent}")
        expect(page.locator(".advice")).to_contain_text(f"--replace={lost.name}")
        assert [] == Axe().run(page, options=RULES).response["violations"]
        page.screenshot(path=tmp_path / "doctor.png")
        visitor.close()


def test_the_count_of_keys_keeps_its_revision_when_a_folder_opens(visitor, base):
    put(base, b"counted/a", "1")
    page = visitor.open("#/keys")
    counts = page.evaluate("""async () => {
      const { Tree } = await import("./tree.js");
      const tree = new Tree();
      await tree.open("");
      const before = [tree.total, tree.revision];
      await fetch("../v1/keys/counted%2Fb", { method: "PUT", body: "2" });
      await tree.open("counted%2F");
      return [before, [tree.total, tree.revision]];
    }""")
    assert counts[0] == counts[1]


def test_the_doctor_examines_members_that_require_certificates(browser, tmp_path):
    with site(3, has_tls=True) as secured:
        files = {"certPath": secured.exported["ETCDCTL_CERT"], "keyPath": secured.exported["ETCDCTL_KEY"]}
        visitor = Visitor(browser, secured.url(), {"client_certificates": [{"origin": secured.url(), **files}]})
        page = visitor.open("#/cluster")
        examine = page.get_by_role("button", name="Examine all members")
        examine.click()
        expect(page.locator(".advice")).to_contain_text("ETCDCTL_CERT=")
        for text in ("gave no report", "_ssl.c"):
            expect(page.locator(".advice")).not_to_contain_text(text)
        _, second, third = secured.nodes
        secured.paste(f"quorate supervisorctl --name={second.name} stop watch")
        third.kill()
        expect(page.locator(".advice")).to_contain_text(f"{second.name}: the watch process is not running")
        page.screenshot(path=tmp_path / "doctor.png")
        visitor.close()
