"""Which tickets and keytabs does a broker refuse, and does its log name the cause?"""

import os
import shutil
import time
from contextlib import suppress

import pytest
from kerberized import JAAS, prepare

from harness.connection import Connection
from harness.gssapi import INTEGRITY, GssError
from harness.kerberos import AWAY, BROKER, HOME, HOST, keytab_login, set_clock_offset
from harness.waiting import until

pytestmark = pytest.mark.default_cases(broker_kind=["corelane-2"])

ALICE = f"alice@{HOME}"
AUTHENTICATION_FAILED = 58
REFUSAL = "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI"
NO_LAYER = b"\x01\0\0\0"


@pytest.fixture(scope="module")
def node(module_brokers, broker_kind, kdc):
    if broker_kind not in module_brokers.shared:
        module_brokers.shared[broker_kind] = prepare(module_brokers.create(broker_kind), kdc).start()
    return module_brokers.shared[broker_kind]


@pytest.fixture(scope="module")
def own_node(module_brokers, kdc):
    return prepare(module_brokers.create("corelane-1"), kdc).start()


def assert_refused(node, token, cause):
    logged = len(node.log())
    answer = node.present(token)
    assert (answer.error, answer.error_message) == (AUTHENTICATION_FAILED, REFUSAL)
    if not node.broker.is_reference:
        until(f"the log has {cause!r}", lambda: cause in node.log()[logged:])


def test_a_ticket_for_another_service_is_refused(node, kdc, context_of):
    service = f"http/{HOST}@{HOME}"
    kdc.keytab(service)
    assert_refused(node, context_of(kdc.kinit(ALICE, service=service), service).step(), service)


def test_a_foreign_realm_needs_a_rule(own_node, kdc, context_of):
    token = context_of(kdc.kinit(f"alice@{AWAY}")).step()
    assert_refused(own_node, token, f"no rule applies, and DEFAULT is only for the realm {HOME}")


def test_a_skewed_clock_is_refused(node, kdc, context_of):
    cache = kdc.kinit(ALICE)
    set_clock_offset(cache, 200)
    assert node.present(context_of(cache).step()).error == 0
    set_clock_offset(cache, 600)
    assert_refused(node, context_of(cache).step(), "Clock skew too great")


def test_an_expired_ticket_is_refused(brokers, kdc, context_of, tmp_path):
    strict = tmp_path / "krb5.conf"
    strict.write_text("[libdefaults]\nclockskew = 1\n")
    node = prepare(brokers.create("corelane-1"), kdc, KRB5_CONFIG=f"{strict}:{kdc.config}").start()

    def short_lived():
        with suppress(AssertionError, GssError):
            return context_of(kdc.kinit(ALICE, "-l", "2s")).step()

    token = until("a ticket is used within its life", short_lived)
    expired_at = time.time() + 4
    until("the ticket has expired", lambda: time.time() > expired_at)
    assert_refused(node, token, "Ticket expired")


def test_a_repeated_ticket_is_refused_also_after_a_restart(own_node, kdc, context_of):
    token = context_of(kdc.kinit(ALICE)).step()
    assert own_node.present(token).error == 0
    for _ in range(2):
        logged = len(own_node.log())
        # As Kafka does, so that a client whose two connections chose the same microsecond tries again.
        with pytest.raises(EOFError):
            own_node.present(token)
        until("the log names the cause", lambda since=logged: "Request is a replay" in own_node.log()[since:])
        own_node.broker.kill()
        own_node.start()


@pytest.mark.parametrize("token", [b"", b"\0alice\0secret", b"\x60" + bytes(200_000)], ids=["empty", "plain", "huge"])
def test_what_is_no_ticket_is_refused(own_node, token):
    assert_refused(own_node, token, "authentication by GSSAPI from 127.0.0.1 failed")


@pytest.mark.parametrize("choice", [NO_LAYER + b"admin", b"\x04\0\x10\0"], ids=["no-layer", "encryption"])
def test_only_the_choice_of_no_security_layer_logs_in(node, kdc, context_of, choice):
    context = context_of(kdc.kinit(ALICE), flags=INTEGRITY)
    with Connection(node.address) as connection:
        connection.call("SaslHandshake", 1, mechanism="GSSAPI")
        offer = connection.call("SaslAuthenticate", 2, auth_bytes=context.step())
        assert context.unwrap(offer.auth_bytes)[0] == 1
        answer = connection.call("SaslAuthenticate", 2, auth_bytes=context.wrap(choice))
        assert answer.error == (0 if choice.startswith(NO_LAYER) else AUTHENTICATION_FAILED)
        if answer.error == 0:
            # Tokens are off, and the refusal names the user.
            asked = {"owner_principal_type": None, "owner_principal_name": None, "renewers": []}
            assert connection.call("CreateDelegationToken", 3, **asked).principal_name == "alice"


def test_old_clients_send_bare_tokens_and_get_no_last_answer(node, kdc, context_of):
    context = context_of(kdc.kinit(ALICE))
    with Connection(node.address) as connection:
        connection.call("SaslHandshake", 0, mechanism="GSSAPI")
        connection.send_frame(context.step())
        connection.send_frame(context.step(connection.receive_frame()))
        assert context.unwrap(connection.receive_frame())[0] == 1
        connection.send_frame(context.wrap(NO_LAYER))
        assert connection.call("Metadata", 1, topics=[]).brokers


def test_a_keytab_is_renewed_and_lost_without_a_restart(brokers, kdc, context_of, tmp_path):
    service = f"renewed/{HOST}@{HOME}"
    keytab = shutil.copy(kdc.keytab(service), tmp_path / "keytab")
    node = prepare(brokers.create("corelane-1", **{JAAS: keytab_login(service, keytab)}), kdc).start()
    old = kdc.kinit(ALICE, service=service)
    kdc.renew_key(service, tmp_path / "next")
    new = kdc.kinit(ALICE, service=service)
    assert node.present(context_of(old, service).step()).error == 0
    assert_refused(node, context_of(new, service).step(), "kvno 3")
    os.replace(tmp_path / "next", keytab)
    assert node.present(context_of(new, service).step()).error == 0
    os.remove(keytab)
    assert_refused(node, context_of(new, service).step(), f"the keytab {keytab} gives no key")


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("missing", "not found"), ("forbidden", "Permission denied"), ("text", "key table"), ("other", "No key"),
        ("pipe", "not a regular file"),
    ],
)
def test_a_broker_does_not_start_with_an_unusable_keytab(brokers, kdc, tmp_path, fault, cause):
    keytab = tmp_path / "keytab"
    node = prepare(brokers.create("corelane-1", **{JAAS: keytab_login(BROKER, keytab)}), kdc)
    if fault == "text":
        keytab.write_text("kafka\n")
    elif fault == "pipe":
        os.mkfifo(keytab)
    elif fault != "missing":
        shutil.copy(kdc.keytab(ALICE if fault == "other" else BROKER), keytab)
    if fault == "forbidden":
        keytab.chmod(0)
        if os.geteuid() == 0:
            node.broker.before += ["setpriv", "--bounding-set", "-dac_override,-dac_read_search"]
    with pytest.raises(AssertionError, match="ended with status 1"):
        node.start()
    assert f"{JAAS}: the keytab {keytab} gives no key of {BROKER}" in node.log() and cause in node.log(), node.log()


@pytest.mark.parametrize(("text", "cause"), [(None, "does not exist"), ("[libdefaults\n", "unusable: Improper format")])
def test_a_broker_does_not_start_with_an_unusable_krb5_conf(brokers, kdc, tmp_path, text, cause):
    if text:
        (tmp_path / "own.conf").write_text(text)
    node = prepare(brokers.create("corelane-1"), kdc, KRB5_CONFIG=tmp_path / "own.conf")
    with pytest.raises(AssertionError, match=f"own.conf.* {cause}"):
        node.start()


def test_only_kerberos_needs_the_library(brokers, kdc, tmp_path):
    (tmp_path / "libgssapi_krb5.so.2").write_bytes(b"none")
    node = prepare(brokers.create("corelane-1"), kdc, LD_LIBRARY_PATH=tmp_path)
    with pytest.raises(AssertionError, match="install libgssapi-krb5-2"):
        node.start()
    node.broker.settings["sasl.enabled.mechanisms"] = "SCRAM-SHA-512"
    node.start()


def test_a_full_disk_keeps_nobody_out(brokers, kdc, context_of):
    node = prepare(brokers.create("corelane-1"), kdc).start()
    (node.broker.directory / ".corelane_replay_cache").symlink_to("/dev/full")
    token = context_of(kdc.kinit(ALICE)).step()
    assert node.present(token).error == 0
    with pytest.raises(EOFError):
        node.present(token)


@pytest.mark.parametrize("is_full_at_first", [True, False], ids=["freed", "filled"])
def test_a_login_is_not_repeated_after_the_state_of_the_disk_has_changed(brokers, kdc, context_of, is_full_at_first):
    node = prepare(brokers.create("corelane-1"), kdc).start()
    cache = node.broker.directory / ".corelane_replay_cache"
    if is_full_at_first:
        cache.symlink_to("/dev/full")
    token = context_of(kdc.kinit(ALICE), flags=INTEGRITY).step()
    assert node.present(token).error == 0
    cache.unlink()
    if not is_full_at_first:
        cache.symlink_to("/dev/full")
    with pytest.raises(EOFError):
        node.present(token)
    until("the log names the cause", lambda: "Request is a replay" in node.log())
