"""Every API of the schema keeps the rule of rule.py, on each listener that offers it."""

import random
from dataclasses import replace
from functools import partial

import pytest

from growth.client import STRANGER
from growth.node import REQUEST_BYTES_MAX, RESPONSE_BYTES_MAX
from growth.rule import SMALL, expect_none, judge
from growth.schema import APIS
from growth.sender import Sender
from growth.shapes import Generator, Shape
from growth.vocabulary import RESOURCE_VARIANTS, VARIANTS, usual_words

# A response exists as a message, and encoded in a buffer that doubles as it grows.
BUDGET_BYTES = REQUEST_BYTES_MAX + 3 * RESPONSE_BYTES_MAX
# Without --full, for each variant.
PAIRS_MAX = 6
PAIR_ELEMENTS = 500
VARIED_ARRAYS_MAX = 4
CREATING_LOGS = {("CreateTopics", "inverted validate_only"), ("Metadata", "inverted allow_auto_topic_creation")}

# The plain request of every other API succeeds, which shows that the generated ones get past the first checks.
REFUSED = {
    "SaslHandshake": "the connection has logged in",
    "SaslAuthenticate": "the connection has logged in",
    "ElectLeaders": "each partition has its preferred leader",
    "BeginQuorumEpoch": "there is no other voter",
    "EndQuorumEpoch": "there is no other voter",
    "AddRaftVoter": "there is no other voter",
    "RemoveRaftVoter": "there is no other voter",
    "UpdateRaftVoter": "there is no other voter",
    "FetchSnapshot": "there is no snapshot",
    "AlterPartition": "the sender has no replicas",
    "AssignReplicasToDirs": "the sender has no replicas",
    "UnregisterBroker": "the broker may be unknown",
    "Envelope": "its content is no request; test_forwarded_requests sends real ones",
}


def generator_for(sender, name, version, *variant):
    words = usual_words(sender.node, sender.address == sender.node.controller_address)
    return Generator(APIS[name], version, *variant, words)


def variants(sender, name, version):
    """The generators whose requests differ, by the name of their variant."""
    seen = []
    for label, words in ({"usual": {}} | VARIANTS | generator_for(sender, name, version).own_variants()).items():
        generator = generator_for(sender, name, version, words)
        if (plain := generator.values(Shape(), SMALL)) not in seen:
            seen.append(plain)
            yield label, generator


def distinct_names(label, generator):
    return [shape for shape in generator.single_arrays() if shape.naming == "distinct" and label == "usual"]


def sampled_shapes(label, generator):
    if (generator.api.name, label) in CREATING_LOGS:
        return []
    arrays = generator.single_arrays()
    if label != "usual" and label not in RESOURCE_VARIANTS:
        return sample([shape for shape in arrays if shape.naming != "unknown"], VARIED_ARRAYS_MAX)
    namings = ["same", "distinct"] if label == "usual" else ["distinct"]
    pairs = sample([pair for pair in generator.pairs(are_all=False) if pair.naming in namings], PAIRS_MAX)
    strings = [shape for shape in generator.single_strings() if not shape.is_list]
    return arrays + strings + [replace(pair, elements_max=PAIR_ELEMENTS) for pair in pairs]


def sample(shapes, count_max):
    chosen = random.Random(0).sample(shapes, min(len(shapes), count_max))
    return [shape for shape in shapes if shape in chosen]


def all_shapes(label, generator):
    return generator.single_arrays() + generator.single_strings() + list(generator.pairs(are_all=label == "usual"))


def faults(sender, name, version, choose, is_thorough=False):
    node = sender.node

    def run(label, generator, shapes):
        for shape in shapes:
            if node.is_crowded():
                node.restore()
            if found := judge(partial(sender.cost, generator, shape), BUDGET_BYTES, node.restore):
                yield f"{name} v{version}, {label}, {shape}: {found}"

    for label, generator in variants(sender, name, version):
        shapes = [Shape(), *choose(label, generator)]
        yield from run(label, generator, shapes)
        if is_thorough and node.repair():
            # The first requests may have deleted the names of the later ones.
            for shape in generator.single_arrays():
                yield from run(label, generator, [shape])
                node.repair()


def listeners(node, name, **how):
    senders = [Sender(node, address, **how) for address in (node.address, node.controller_address)]
    offering = [(sender, versions) for sender in senders if (versions := sender.versions(name))]
    assert offering, "no listener offers it: turn it on in node.py"
    return offering


@pytest.mark.parametrize("name", APIS)
def test_the_newest_version(node, name, full):
    found = []
    for index, (sender, versions) in enumerate(listeners(node, name)):
        generator = generator_for(sender, name, versions[-1])
        if index == 0 and name not in REFUSED and sender.plain_errors(generator):
            node.restore()
            assert not sender.plain_errors(generator), "give its fields valid values in vocabulary.py"
        # Nearly all APIs of both listeners have one handler.
        choose = all_shapes if full else distinct_names if index else sampled_shapes
        found += faults(sender, name, versions[-1], choose, full)
    expect_none(found)


@pytest.mark.full_only
@pytest.mark.parametrize("name", APIS)
def test_older_versions(node, name):
    found = []
    for sender, versions in listeners(node, name):
        for version in versions[:-1]:
            node.repair()
            found += faults(sender, name, version, sampled_shapes)
    expect_none(found)


@pytest.mark.full_only
@pytest.mark.parametrize("name", APIS)
def test_a_user_without_rights(node, name):
    found = []
    for sender, versions in listeners(node, name, user=STRANGER):
        found += faults(sender, name, versions[-1], sampled_shapes)
    expect_none(found)


@pytest.mark.full_only
def test_forwarded_requests(node):
    found = []
    for name in APIS:
        for sender, versions in listeners(node, name, in_envelope=True)[1:]:
            node.repair()
            found += faults(sender, name, versions[-1], sampled_shapes)
    expect_none(found)
