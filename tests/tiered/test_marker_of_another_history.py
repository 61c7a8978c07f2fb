"""Is the store of another cluster with the same id told from the cluster's own?"""

import re

from cluster.test_findings import report
from harness.waiting import until
from tiered.test_failing_store import tiered_log

FOREIGN = "nor this cluster's segments are in"


def test_the_store_of_another_cluster_with_the_same_id_gets_no_upload(tiered_broker, store):
    log, _ = tiered_log(tiered_broker)
    tiered_broker.stop()
    [marker] = store.glob("corelane-cluster-*")
    theirs = re.sub(r"history .*\n", "", marker.read_text()) + "history AAAAAAAAQACAAAAAAAAAAQ\n"
    own = store.rename(store.with_name("own"))
    store.mkdir()
    marker.write_text(theirs)
    tiered_broker.start()
    end = log.fill(3)
    until("it uploads or refuses", lambda: log.objects(store) or FOREIGN in str(report(tiered_broker)["findings"]))
    assert list(store.iterdir()) == [marker] and marker.read_text() == theirs

    # The cluster's segments show that the store is its own too.
    tiered_broker.stop()
    marker.rename(own / marker.name)
    own.rename(store)
    tiered_broker.start()
    log.await_tiered()
    log.check(0, end)
    assert len(re.findall("^history ", marker.read_text(), re.MULTILINE)) == 2
