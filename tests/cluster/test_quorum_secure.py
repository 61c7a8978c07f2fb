"""Do voters elect a leader over controller listeners with TLS or SASL and an authorizer, and keep others out?"""

import pytest

from harness.broker import free_port
from harness.secure_cluster import MECHANISM, PASSWORDS, PLAIN_MODULE, login
from harness.waiting import until_equal
from security.certificates import Authority

pytestmark = pytest.mark.full_only

PREFIX = "listener.name.controller."
# The second one can log in, and has no rights.
USERS = ("nodes", "alice")


def mutual_tls(authority: Authority, user: str) -> dict[str, object]:
    return {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": authority.issue(user).pem,
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": authority.certificate,
        f"{PREFIX}ssl.client.auth": "required",
    }


def plain(_authority: Authority, user: str) -> dict[str, object]:
    known = " ".join(f'user_{name}="{PASSWORDS[name]}"' for name in USERS)
    own = f'username="{user}" password="{PASSWORDS[user]}"'
    return {
        "sasl.mechanism.controller.protocol": "PLAIN",
        f"{PREFIX}sasl.enabled.mechanisms": "PLAIN",
        f"{PREFIX}plain.sasl.jaas.config": f"{PLAIN_MODULE} required {own} {known};",
    }


def scram(authority: Authority, user: str) -> dict[str, object]:
    return mutual_tls(authority, user) | {
        f"{PREFIX}ssl.client.auth": "none",
        "sasl.mechanism.controller.protocol": MECHANISM,
        f"{PREFIX}sasl.enabled.mechanisms": MECHANISM,
        f"{PREFIX}{MECHANISM.lower()}.sasl.jaas.config": login(user),
    }


WAYS = {"mutual TLS": ("SSL", mutual_tls), "PLAIN": ("SASL_PLAINTEXT", plain), "SCRAM": ("SASL_SSL", scram)}


@pytest.mark.parametrize("is_static", [True, False], ids=["static", "dynamic"])
@pytest.mark.parametrize("way", WAYS)
def test_only_nodes_with_rights_take_part(quorum_with, tmp_path, way, is_static):
    protocol, settings_for = WAYS[way]
    authority = Authority(tmp_path / "certificates")
    protocols = f"PLAINTEXT:PLAINTEXT,REPLICATION:PLAINTEXT,ASKED:PLAINTEXT,CONTROLLER:{protocol}"
    rights = {"listener.security.protocol.map": protocols, "super.users": "User:ANONYMOUS;User:nodes;User:CN=nodes"}
    cluster = quorum_with(is_static=is_static, settings=rights | settings_for(authority, "nodes"))
    for voter in cluster.voters.values():
        # The test asks each controller through a second listener, which is plain.
        voter.controller.port = free_port()
        voter.settings["controller.listener.names"] = "CONTROLLER,ASKED"
        for name in ("listeners", "advertised.listeners"):
            voter.settings[name] += f",ASKED://{voter.controller.address}"
        for user in USERS if way == "SCRAM" else ():
            voter.format_options += ("--add-scram", f"{MECHANISM}=[name={user},password={PASSWORDS[user]}]")
    cluster.start().create_topic("first", [1, 2, 3])
    for voter in cluster.voters.values():
        voter.kill()
    cluster.start_nodes(1, 2, 3)

    stranger = cluster.active()
    stranger.kill()
    until_equal(cluster.unfenced, {1, 2, 3} - {stranger.node_id})
    cluster.create_topic("second", sorted(cluster.unfenced()))
    rightful = stranger.settings
    stranger.settings = rightful | settings_for(authority, "alice")
    cluster.spawn(stranger)
    stranger.await_output("CLUSTER_AUTHORIZATION_FAILED")
    assert not any(b"second" in path.read_bytes() for path in stranger.metadata_directory.glob("*.log"))
    stranger.kill()
    stranger.settings = rightful
    cluster.start_nodes(stranger.node_id)
    assert cluster.partitions("second", stranger) == 1
