"""Profiles, environment variables and settings files of kcat, against a broker that wants a certificate and a login."""

import json
import subprocess
from types import SimpleNamespace

import pytest

from harness.broker import Corelane, free_port

PASSWORD = r'se"cr\new\u =;#' + "\\"


def run(home, line, text="", **variables):
    variables = {"HOME": str(home)} | {f"CORELANE_{name.upper()}": str(value) for name, value in variables.items()}
    words = [Corelane.binary.resolve(), *line.split()]
    done = subprocess.run(words, input=text, env=variables, cwd=home, capture_output=True, text=True, check=False)
    assert PASSWORD[:5] not in (done.stdout + done.stderr).replace("\\", "")
    return done


def printed(*arguments, **variables):
    done = run(*arguments, **variables)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


def refusal(*arguments, **variables):
    done = run(*arguments, **variables)
    assert done.returncode == 1
    return done.stderr


@pytest.fixture(scope="module")
def site(module_brokers, tmp_path_factory):
    folder, secure = tmp_path_factory.mktemp("site"), f"localhost:{free_port()}"
    printed(folder, "certificates --host localhost --client alice tls")
    broker, tls = module_brokers.create("corelane-1"), folder / "tls"
    listeners = f"PLAINTEXT://{broker.address},SASL_SSL://{secure}"
    broker.settings |= {
        "listeners": listeners,
        "advertised.listeners": listeners,
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "ssl.keystore.location": tls / "broker.pem",
        "ssl.truststore.location": tls / "ca.pem",
        "listener.name.sasl_ssl.ssl.client.auth": "required",
    }
    broker.start()
    printed(folder, f"users set alice -b {broker.address}", PASSWORD)
    printed(folder, f"topics create orders -b {broker.address}")
    kcat = {
        "metadata.broker.list": f"SASL_SSL://{secure}, {secure},",
        "security.protocol": "sasl_ssl",
        "sasl.mechanisms": "SCRAM-SHA-512",
        "sasl.username": "alice",
        "sasl.password": PASSWORD,
        "ssl.ca.location": tls / "ca.pem",
        "ssl.certificate.location": tls / "alice.pem",
        "ssl.key.location": tls / "alice.pem",
        "ssl.endpoint.identification.algorithm": "none",
    }
    return SimpleNamespace(plain=broker.address, secure=secure, tls=tls, kcat=kcat)


def save(home, settings, encoding="utf-8"):
    (home / "kcat.conf").write_text("".join(f"{name}={value}\r\n" for name, value in settings.items()), encoding)


def test_a_file_that_kcat_takes_works(site, tmp_path):
    listing = "topics list --command-config kcat.conf"
    save(tmp_path, site.kcat)
    assert b"orders" in subprocess.check_output(["kcat", "-F", tmp_path / "kcat.conf", "-L", "-m", "60"])
    for encoding in ("utf-8", "utf-8-sig", "utf-16"):
        save(tmp_path, site.kcat, encoding)
        assert printed(tmp_path, listing) == "orders\n"
    (tmp_path / "ca.pem").symlink_to(site.tls / "ca.pem")
    save(tmp_path, site.kcat | {"ssl.ca.location": tmp_path})
    assert "openssl rehash" in refusal(tmp_path, listing)
    subprocess.run(["openssl", "rehash", tmp_path], check=True)
    assert printed(tmp_path, listing) == "orders\n"
    for change, expected in [
        ({"ssl.ca.location": "absent"}, "kcat.conf:6: ssl.ca.location: absent"),
        ({"ssl.ca.location": "probe", "enable.ssl.certificate.verification": "false"}, "trust"),
        ({"ssl.key.location": "ca.pem"}, "no PRIVATE KEY"),
        ({"ssl.key.location": ""}, "set ssl.key.location too"),
    ]:
        save(tmp_path, site.kcat | change)
        assert expected in refusal(tmp_path, listing)


def test_a_profile_is_private_and_serves_every_command(site, tmp_path):
    (tmp_path / "tls").symlink_to(site.tls)
    keys = "--set ssl.keystore.location=tls/alice.pem"
    registry = f"--registry http://{site.plain} --registry-user bob"
    create = f"profile create prod -b {site.secure} --ca tls/ca.pem --user alice {keys} {registry}"
    printed(tmp_path, create, f"{PASSWORD}\nsecond\n")
    path = tmp_path / ".config/corelane/profiles/prod.properties"
    assert (path.stat().st_mode & 0o777, path.parent.stat().st_mode & 0o777) == (0o600, 0o700)
    assert "basic.auth.user.info=bob:second\n" in path.read_text()
    shown = json.loads(printed(tmp_path, "profile describe -J"))["settings"]
    assert (shown["basic.auth.user.info"], shown["ssl.ca.location"]) == ("[hidden]", f"{tmp_path}/tls/ca.pem")
    assert printed(tmp_path, "profile list").split()[3:] == ["*", "prod", site.secure]
    assert printed(tmp_path, "topics list") == "orders\n"

    assert "removed basic.auth" in run(tmp_path, f"profile set prod schema.registry.url=http://u:p@{site.plain}").stderr
    assert f"url=[hidden]@{site.plain}" in printed(tmp_path, "profile describe")
    printed(tmp_path, "profile set prod request.timeout.ms=1m --unset schema.registry.url")
    printed(tmp_path, "produce -t orders", "hello\n")
    assert printed(tmp_path, "consume -t orders --from-beginning -n 1") == "hello\n"
    printed(tmp_path, "perf producer -t orders --num-records 1 --record-size 1")
    for line, expected in [
        (create, "exists already"),
        ("profile create other", "-b host:port"),
        (f"profile create ../other -b {site.plain}", "not a profile name"),
        ("profile set prod sasl.usrname=x", "without effect"),
        ("profile use absent", "there is no profile absent"),
    ]:
        assert expected in refusal(tmp_path, line)
    path.chmod(0o644)
    assert "chmod 600" in run(tmp_path, "topics list").stderr
    printed(tmp_path, "profile delete prod")
    assert "no current profile" in refusal(tmp_path, "profile describe")


def test_a_login_goes_only_to_the_brokers_of_its_profile(site, tmp_path):
    save(tmp_path, site.kcat | {"session.timeout.ms": 45000})
    assert "session.timeout.ms" in run(tmp_path, "profile create prod --from kcat.conf").stderr
    assert site.secure in printed(tmp_path, f"cluster status -b {site.secure}")
    # The plain listener would refuse a client with the profile's settings.
    assert site.plain in printed(tmp_path, f"cluster status -b {site.plain}")
    assert site.plain in printed(tmp_path, "cluster status", bootstrap_servers=site.plain)
    load = "perf producer -t orders --num-records 1 --record-size 1"
    printed(tmp_path, f"{load} --command-property bootstrap.servers={site.plain}")
    save(tmp_path, {"bootstrap.servers": site.plain})
    assert site.plain in printed(tmp_path, "cluster status --command-config kcat.conf")
    assert "is not used" in run(tmp_path, f"topics list -b {site.plain}", profile="prod").stderr
    assert "not among the brokers" in refusal(tmp_path, f"--profile prod topics list -b {site.secure},{site.plain}")

    printed(tmp_path, f"profile create plain -b {site.plain}")
    assert site.secure in printed(tmp_path, "cluster status", profile="prod")
    assert site.secure in printed(tmp_path, "--profile prod cluster status", bootstrap_servers=site.plain)


def test_variables_work_alone_and_override_a_profile(site, tmp_path):
    variables = {name.replace(".", "_"): value for name, value in site.kcat.items()}
    variables |= {"bootstrap_servers": site.secure, "sasl_mechanism": "SCRAM-SHA-512"}
    assert site.secure in printed(tmp_path, "cluster status", **variables)
    assert site.plain in printed(tmp_path, f"cluster status -b {site.plain}", **variables)
    save(tmp_path, site.kcat | {"sasl.password": "old"})
    printed(tmp_path, "profile create prod --from kcat.conf")
    assert "SCRAM-SHA-512" in refusal(tmp_path, "topics list")
    assert printed(tmp_path, "topics list", sasl_password=PASSWORD) == "orders\n"
