"""The Helm chart passes its lint, and renders valid objects and flags. `make chart-proof` runs it in a cluster."""

import json
import re
import shutil
import subprocess
from base64 import b64decode
from functools import cache
from pathlib import Path

import kubernetes_validate
import pytest
import yaml
from cryptography import x509

from quorate.node.settings import roster, sources, validation
from quorate.node.settings.flags import parse_arguments
from quorate.wire.versions import release

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not installed; .ci/prepare installs it"),
]

ROOT = Path(__file__).resolve().parent.parent
CHART = ROOT / "deploy" / "chart"
ODD = 'a: "b" #$(POD) {{c}}'
TLS = "auth.client.secureTransport=true,auth.peer.secureTransport=true"
VARIANTS = {
    "default": "replicaCount=3",
    "generated": f"{TLS},auth.client.enableAuthentication=true,auth.rbac.create=true,backup.enabled=true,"
    "backup.restoreAt=2026-03-01T14:05:00Z,podAntiAffinityPreset=hard,networkPolicy.allowExternal=false,"
    "metrics.serviceMonitor.enabled=true,metrics.prometheusRule.enabled=true,metrics.dashboard.enabled=true",
    "existing": f"{TLS},auth.client.existingSecret=c,auth.peer.existingSecret=p,auth.rbac.create=true,"
    "auth.rbac.existingSecret=a,backup.enabled=true,backup.s3.url=s3://backups/q,backup.s3.existingSecret=s,"
    "backup.s3.region=auto,backup.encryption.existingSecret=k,extraEnvVarsCM=m,extraEnvVarsSecret=e,"
    "extraArgs={--log-level=warn},image.pullSecrets={r},persistence.storageClass=fast",
    "cert-manager": f"{TLS},auth.certManager.issuerRef.name=ca",
}


def helm(*words):
    return subprocess.run(["helm", *map(str, words)], capture_output=True, text=True, timeout=120, check=False)


@cache
def rendered(*words, name="q", chart=CHART):
    ran = helm("template", name, chart, "--namespace=123", *words)
    assert 0 == ran.returncode, ran.stderr
    return [each for each in yaml.load_all(ran.stdout, yaml.CSafeLoader) if each]


def variant(name):
    return rendered(f"--set={VARIANTS[name]}")


def of_kind(objects, kind):
    return [each for each in objects if each["kind"] == kind]


def pod_of(objects):
    return of_kind(objects, "StatefulSet")[0]["spec"]["template"]


def secrets_of(objects):
    return {each["metadata"]["name"]: each for each in of_kind(objects, "Secret")}


def upgraded(directory, secrets, *words):
    """The secrets of the variant `generated` in a cluster that has these. `helm template` cannot look them up."""
    shutil.copytree(CHART, directory / "chart")
    (directory / "chart" / "kept.json").write_text(json.dumps(secrets))
    helpers = directory / "chart" / "templates" / "_helpers.tpl"
    lookup = 'lookup "v1" "Secret" (first .).Release.Namespace (last .)'
    stand_in = 'get ((first .).Files.Get "kept.json" | fromJson) (last .) | default dict'
    helpers.write_text(helpers.read_text().replace(lookup, stand_in))
    return secrets_of(rendered(f"--set={VARIANTS['generated']}", *words, chart=directory / "chart"))


def certificate(data, key):
    return x509.load_pem_x509_certificate(b64decode(data[key]))


def dns_names(data):
    names = certificate(data, "tls.crt").extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return names.get_values_for_type(x509.DNSName)


def config_of(objects):
    pod = of_kind(objects, "StatefulSet")[0]["metadata"]["name"] + "-1"
    arguments = pod_of(objects)["spec"]["containers"][0]["args"]
    words = [re.sub(r"\$\$|\$\(POD\)", lambda found: "$" if found[0] == "$$" else pod, word) for word in arguments]
    config = sources.gather(parse_arguments(words), {}).config()
    validation.check(config)
    return config


@pytest.mark.parametrize("name", VARIANTS)
def test_the_chart_passes_the_lint(name):
    ran = helm("lint", "--strict", CHART, f"--set={VARIANTS[name]}")
    assert 0 == ran.returncode, ran.stdout


def test_the_objects_are_valid_for_kubernetes():
    distinct = {json.dumps(each): each for name in VARIANTS for each in variant(name)}
    for each in distinct.values():
        if not each["apiVersion"].startswith(("monitoring.coreos.com", "cert-manager.io")):
            kubernetes_validate.validate(each, kubernetes_validate.latest_version(), strict=True)


@pytest.mark.parametrize("name", VARIANTS)
def test_the_flags_are_valid_and_their_files_are_mounted(name):
    spec = pod_of(variant(name))["spec"]
    assert 1 == roster.position(config_of(variant(name)))
    (parts,) = [volume["projected"]["sources"] for volume in spec["volumes"] if volume["name"] == "secrets"]
    mounted = {item["path"] for part in parts if "secret" in part for item in part["secret"]["items"]}
    assert mounted == set(re.findall(r'/etc/quorate/([^"]+)', json.dumps(spec["containers"])))
    assert "secretKeyRef" not in json.dumps(spec)


def test_a_new_size_restarts_no_member():
    assert pod_of(variant("default")) == pod_of(rendered("--set=replicaCount=5"))


def test_a_digest_replaces_the_tag():
    digest = "sha256:" + "0a" * 32
    objects = rendered(f"--set=image.tag=one,image.digest={digest}")
    pods = pod_of(objects), *of_kind(objects, "Pod")
    assert [f"quorate@{digest}"] * 2 == [pod["spec"]["containers"][0]["image"] for pod in pods]


def test_the_test_pod_is_no_member():
    selector = of_kind(variant("default"), "Service")[0]["spec"]["selector"].items()
    assert selector <= pod_of(variant("default"))["metadata"]["labels"].items()
    assert not selector <= of_kind(variant("default"), "Pod")[0]["metadata"]["labels"].items()


def test_a_client_cannot_use_its_certificate_as_a_peer():
    data = [each["data"] for each in of_kind(variant("generated"), "Secret") if "tls.crt" in each["data"]]
    assert 2 == len({each["ca.crt"] for each in data})
    for each in data:
        assert "*.q-quorate-headless.123.svc.cluster.local" in dns_names(each)


def test_only_a_change_of_names_renews_a_certificate_and_its_ca_stays(tmp_path):
    before, named = secrets_of(variant("generated")), "--set=auth.client.extraDnsNames={b.example,a.example}"
    assert before == upgraded(tmp_path / "same", before)
    after = upgraded(tmp_path / "named", before, named)
    assert {"q-quorate-client-tls"} == {name for name in before if before[name] != after[name]}
    old, new = (each["q-quorate-client-tls"]["data"] for each in (before, after))
    assert {"tls.crt", "tls.key"} == {key for key in old if old[key] != new[key]}
    assert {*dns_names(old), "a.example", "b.example"} == set(dns_names(new))
    certificate(new, "tls.crt").verify_directly_issued_by(certificate(old, "ca.crt"))
    assert after == upgraded(tmp_path / "again", after, "--set=auth.client.extraDnsNames={a.example,b.example}")


def test_a_new_value_does_not_replace_the_password_of_a_cluster(tmp_path):
    kept = {"q-quorate-auth": {"data": {"root-password": "b25l"}}}
    assert "q-quorate-auth" in upgraded(tmp_path / "same", kept, "--set=auth.rbac.rootPassword=one")
    with pytest.raises(AssertionError, match="changes no password"):
        upgraded(tmp_path / "new", kept, "--set=auth.rbac.rootPassword=two")
    with pytest.raises(AssertionError, match="has no key other"):
        upgraded(tmp_path / "key", kept, "--set=auth.rbac.existingSecretPasswordKey=other")


def test_further_names_may_be_null():
    assert secrets_of(rendered(f"--set={TLS},auth.client.extraDnsNames=null"))


def test_new_names_are_rejected_without_the_key_of_the_ca(tmp_path):
    kept = {"q-quorate-client-tls": {"data": {"tls.crt": "eA=="}}}
    with pytest.raises(AssertionError, match=r"has no ca\.key"):
        upgraded(tmp_path, kept, "--set=auth.client.extraDnsNames={a.example}")


@pytest.mark.parametrize("name", ["1.5", "true", "quorate", "x" * 53])
def test_any_release_gives_names_that_kubernetes_accepts(name):
    objects = rendered(name=name)
    assert 1 == roster.position(config_of(objects))
    for each in objects:
        assert re.fullmatch(r"[a-z]([-a-z0-9]{0,61}[a-z0-9])?", each["metadata"]["name"])
        assert name == each["metadata"]["labels"]["app.kubernetes.io/instance"]
    assert len(of_kind(objects, "StatefulSet")[0]["metadata"]["name"]) <= 52


def test_texts_of_the_user_stay_texts():
    values = {"auth.rbac.rootPassword": ODD, "backup.s3.url": f"s3://backups/{ODD}", "podAnnotations.a": ODD}
    settings = (f"--set-json={name}={json.dumps(value)}" for name, value in values.items())
    objects = rendered("--set=auth.rbac.create=true,backup.enabled=true", *settings)
    assert ODD.encode() == b64decode(of_kind(objects, "Secret")[0]["data"]["root-password"])
    assert (f"s3://backups/{ODD}", ODD) == (
        config_of(objects).backup_to,
        pod_of(objects)["metadata"]["annotations"]["a"],
    )


@pytest.mark.parametrize(
    ("setting", "expected"),
    [
        ("replicas=5", "replicas"),
        ("replicaCount=10", "replicaCount"),
        (f"{TLS},auth.client.extraDnsNames={{10.0.0.1}}", "extraDnsNames"),
        ("image.digest=0a0a", "digest"),
        ("backup.restoreAt=10m", "restoreAt"),
        ("auth.rbac.rootPassword=x", "set auth.rbac.create=true"),
        ("auth.client.enableAuthentication=true", "set auth.client.secureTransport=true"),
        ("auth.client.extraDnsNames={a}", "extraDnsNames has no effect"),
        (f"{TLS},auth.client.existingSecret=c,auth.client.extraDnsNames={{a}}", "extraDnsNames has no effect"),
        ("auth.peer.existingSecret=p", "set auth.peer.secureTransport=true"),
        ("backup.s3.url=s3://backups", "set backup.enabled=true"),
        ("backup.enabled=true,backup.s3.region=auto", "set backup.s3.url="),
        ("backup.restoreAt=2026-03-01T14:05:00Z", "set backup.enabled=true"),
    ],
)
def test_a_value_without_effect_is_rejected(setting, expected):
    ran = helm("template", "q", CHART, f"--set={setting}")
    assert 1 == ran.returncode
    assert expected in ran.stderr


def parent_of(directory, *aliases):
    shutil.copytree(CHART, directory / "charts" / "quorate")
    needed = [{"name": "quorate", "version": "*", "alias": each, "condition": f"{each}.enabled"} for each in aliases]
    parent = {"apiVersion": "v2", "name": "app", "version": "1.0.0", "dependencies": needed}
    (directory / "Chart.yaml").write_text(json.dumps(parent))
    return directory


@pytest.mark.parametrize("name", ["q", "etcd-events", "etcd-events" + "x" * 42])
def test_two_aliases_share_no_object_and_no_member(tmp_path, name):
    aliases = "etcd", "events"
    values = ",".join(f"{alias}.{each}" for alias in aliases for each in VARIANTS["generated"].split(","))
    objects = rendered(f"--set={values}", name=name, chart=parent_of(tmp_path, *aliases))
    assert 2 * len(variant("generated")) == len({(each["kind"], each["metadata"]["name"]) for each in objects})
    first, second = of_kind(objects, "StatefulSet")
    assert first["spec"]["selector"] != second["spec"]["selector"]
    assert 2 == len({file for each in of_kind(objects, "ConfigMap") for file in each["data"]})


def test_the_chart_is_a_subchart_under_an_alias(tmp_path):
    objects = rendered("--set=etcd.enabled=true,global.imageRegistry=example.org", chart=parent_of(tmp_path, "etcd"))
    assert "q-etcd-1" == config_of(objects).name
    assert f"example.org/quorate:{release()}" == pod_of(objects)["spec"]["containers"][0]["image"]


def test_the_alerts_are_those_of_deploy_for_this_release():
    source = (ROOT / "deploy" / "prometheus-rules.yml").read_text()
    assert source == (CHART / "files" / "prometheus-rules.yml").read_text()
    rules = of_kind(variant("generated"), "PrometheusRule")[0]["spec"]["groups"][0]["rules"]
    assert len(yaml.safe_load(source)["groups"][0]["rules"]) == len(rules)
    for rule in rules:
        assert {'job="q-quorate-headless",namespace="123"'} == set(re.findall(r"\w\{([^}]*)\}", rule["expr"]))


def test_the_page_names_only_values_that_exist():
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    page = (ROOT / "docs" / "helm.md").read_text().partition("## Coming from Bitnami")[0]
    names = re.findall(r"\b(?:auth|backup|image|metrics|networkPolicy|persistence|pdb)(?:\.[a-zA-Z3]+)+", page)
    assert len(names) > 15
    for name in set(names) - {"backup.md", "backup.key"}:
        within = values
        for key in name.split("."):
            assert key in within, name
            within = within[key]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("global.defaultStorageClass=a", "a"),
        ("global.defaultStorageClass=a,persistence.storageClass=b", "b"),
        ("global.storageClass=a,persistence.storageClass=b", "a"),
        ("persistence.storageClass=-", ""),
    ],
)
def test_the_storage_class_is_chosen_as_in_bitnamis_chart(values, expected):
    (members,) = of_kind(rendered(f"--set={values}"), "StatefulSet")
    assert members["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] == expected
