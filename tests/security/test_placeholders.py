"""CVE-2026-112375: Kafka up to 4.3.1 replaces `${env:…}` and `${file:…}` in a broker's new settings before it asks who
the client is, and tells the outcome in its error."""

import pytest
from test_acls import AUTHORIZER

from harness.errors import CLUSTER_AUTHORIZATION_FAILED
from harness.session import Session

BROKER = 4
SET = 0
SECRET = "word-of-the-environment"


@pytest.mark.parametrize("super_user", ["User:ANONYMOUS", "User:nobody"])
def test_placeholders_in_requests_are_never_replaced(brokers, broker_kind, tmp_path, super_user):
    if broker_kind == "kafka":
        pytest.skip("Kafka 4.3.1 has this vulnerability")
    file = tmp_path / "secrets.properties"
    file.write_text(f"word={SECRET}\n")
    broker = brokers.create(broker_kind, **{"authorizer.class.name": AUTHORIZER, "super.users": super_user})
    broker.before = ["env", f"CORELANE_TEST_WORD={SECRET}", "RUST_LOG=trace"]
    broker.start()
    with Session(broker.address) as session:
        name = str(session.call("Metadata", 1, topics=[]).brokers[0].node_id)
        for value in ("${env:CORELANE_TEST_WORD}", f"${{file:{file}:word}}"):
            for key in ("log.retention.ms", "ssl.keystore.location", "no.such.setting"):
                configs = [{"operation": SET, "name": key, "value": value}]
                resource = {"type": BROKER, "name": name, "configs": configs}
                answer = session.call("IncrementalAlterConfigs", 1, resources=[resource], validate_only=False)
                if super_user == "User:nobody":
                    assert answer.results[0].error == CLUSTER_AUTHORIZATION_FAILED
                assert SECRET not in str(answer)
        asked = [{"resource_type": BROKER, "resource_name": name, "configuration_keys": None}]
        assert SECRET not in str(session.call("DescribeConfigs", 4, resources=asked, include_synonyms=True))
    broker.stop()
    assert SECRET not in broker.log_path.read_text(errors="replace")
