"""Two instances of the schema registry go on writing while the leader of their topic is killed."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.waiting import until
from harness.web import avro, registry_for

SCHEMAS = 200


@pytest.mark.full_only
def test_ids_stay_unique_when_the_leader_is_killed(cluster, topic):
    bootstrap = ",".join(broker.address for broker in cluster.running())
    with registry_for(bootstrap, topic) as one, registry_for(bootstrap, topic) as other, ThreadPoolExecutor(4) as pool:

        def register(number):
            def attempt():
                _, text = (one, other)[number % 2].send(f"POST /subjects/s{number}/versions", avro(f"R{number}"))
                return json.loads(text).get("id")

            return until("the schema is registered", attempt)

        ids = [pool.submit(register, number) for number in range(SCHEMAS)]
        ids[10].result()
        cluster.await_isr(topic, 1, 2, 3)
        cluster.kill(cluster.leader(topic).node_id)
        acknowledged = {f"s{number}": future.result() for number, future in enumerate(ids)}
        assert sorted(acknowledged.values()) == list(range(1, SCHEMAS + 1))
        assert {schema["subject"]: schema["id"] for schema in one.call("GET /schemas")} == acknowledged
