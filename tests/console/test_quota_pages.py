"""The quotas page. An independent client checks what the brokers have stored."""

import pytest

from console.test_hostile import MARKUP, assert_is_text
from harness.connection import Connection
from harness.waiting import until_equal

NAMES = {"user": "quota-user", "client-id": "quota-client", "ip": "192.0.2.7"}


def stored(site):
    with Connection(site.broker.address) as connection:
        entries = connection.call("DescribeClientQuotas", 1, components=[]).entries
    return [({it.type: it.name for it in row.entity}, {it.key: it.value for it in row.values}) for row in entries]


def store(site, rows, remove=False):
    entries = [
        {
            "entity": [{"type": kind, "name": name} for kind, name in entity.items()],
            "ops": [{"key": key, "value": value, "remove": remove} for key, value in values.items()],
        }
        for entity, values in rows
    ]
    with Connection(site.broker.address) as connection:
        assert not any(it.error for it in connection.call("AlterClientQuotas", 1, entries=entries).entries)
    until_equal(lambda: len(stored(site)), 0 if remove else len(rows))


@pytest.fixture(autouse=True)
def no_quotas_remain(site):
    yield
    store(site, stored(site), remove=True)


@pytest.mark.default_cases(shape=["default-user,client-id", "ip"])
@pytest.mark.parametrize(
    "shape",
    [
        *(default + kind for kind in NAMES for default in ("", "default-")),
        *(f"{one}user,{other}client-id" for one in ("", "default-") for other in ("", "default-")),
    ],
)
def test_a_quota_is_added_and_deleted(site, tab, shape):
    entity = {part.removeprefix("default-"): NAMES.get(part) for part in shape.split(",")}
    key, text, value = (
        ("connection_creation_rate", "900/s", 900) if "ip" in entity else ("producer_byte_rate", "10 MiB/s", 10 << 20)
    )
    tab.open("/quotas")
    tab.submit("New quota")
    tab.submit("Save", entity=shape, **{kind: name for kind, name in entity.items() if name}, **{key: text})
    until_equal(lambda: stored(site), [(entity, {key: value})])
    tab.follow("Quotas")
    tab.sees(text, "table")
    tab.submit("Delete")
    until_equal(lambda: stored(site), [])


def test_an_edit_keeps_exact_names_and_values(site, tab):
    entity = {"user": MARKUP, "client-id": " a\n+%\u202e"}
    others = [({"user": f"user-{index}"}, {"request_percentage": 1}) for index in range(60)]
    store(site, [(entity, {"producer_byte_rate": 1_234_567, "consumer_byte_rate": 2_000_000}), *others])
    tab.open("/quotas")
    tab.sees("50 of 61")
    tab.open("/quotas", filter="INJECTED")
    assert [row[:3] for row in tab.table()] == [[rf"user {MARKUP}, client id  a\n+%\u{{202e}}", "1.2 MiB/s", "2 MB/s"]]
    tab.submit("Edit")
    assert_is_text(tab)
    tab.submit("Save", consumer_byte_rate="", request_percentage="12.5 %", controller_mutation_rate="0.5")
    assert_is_text(tab)
    expected = {"producer_byte_rate": 1_234_567, "request_percentage": 12.5, "controller_mutation_rate": 0.5}
    until_equal(lambda: [values for it, values in stored(site) if it == entity], [expected])


def test_mistakes_and_missing_rights_change_nothing(site, tab, new_tab):
    store(site, rows := [({"user": "taken"}, {"producer_byte_rate": 5})])
    tab.open("/quotas/new")
    tab.refused("Save", "Fill in at least one quota", user="new")
    valid = {"entity": "user", "user": "new", "producer_byte_rate": "1MB"}
    for fields, saying in [
        ({"user": "taken"}, "already"),
        ({"user": "User:new"}, 'Leave out "User:"'),
        ({"user": "*"}, "no wildcard"),
        ({"entity": "user,ip"}, "is not one of"),
        ({"entity": "ip", "ip": "192.0.2.0/24"}, "not a single IP address"),
        ({"entity": "default-ip"}, "Produce: there is no such quota"),
        ({"producer_byte_rate": "10 Mbit"}, "Produce: `10 Mbit` is not a size"),
        ({"producer_byte_rate": "0"}, "not above 0"),
        ({"producer_byte_rate": "1.5"}, "not a whole number"),
        ({"producer_byte_rate": "1e30"}, "too large"),
        ({"request_percentage": "NaN"}, "not a number"),
    ]:
        assert saying in tab.post("/quotas", **valid | fields).text()

    site.add_user("taken")
    user = new_tab(site.url).log_in("taken")
    user.follow("Quotas")
    user.sees("It needs DescribeConfigs on the cluster")
    own = valid | {"user": "taken"}
    assert {user.post(path, **own).status for path in ("/quotas", "/quota", "/quota/delete")} == {403}
    assert stored(site) == rows


def test_another_spelling_of_an_address_gets_no_second_quota(tab):
    def add(ip):
        return tab.post("/quotas", entity="ip", ip=ip, connection_creation_rate=5)

    assert add("2001:DB8::53").ok
    until_equal(lambda: "2001:DB8::53" in tab.page.request.get("/quotas").text(), True)
    assert "2001:DB8::53 already" in add("2001:db8:0::53").text()
    assert tab.post("/quota/delete", entity="ip", ip="2001:DB8::53").ok


def test_an_open_page_undoes_no_change_that_was_made_meanwhile(site, tab):
    entity = {"user": "shared"}
    store(site, [(entity, {"producer_byte_rate": 1000, "consumer_byte_rate": 1000})])

    def change(**values):
        store(site, [(entity, values)])
        until_equal(lambda: values.items() <= stored(site)[0][1].items(), True)

    tab.open("/quotas")
    tab.submit("Edit")
    change(consumer_byte_rate=2000, request_percentage=50)
    tab.refused("Save", "Consume is now 2 KB/s", consumer_byte_rate="3 KB")
    tab.submit("Save", producer_byte_rate="5 KB", consumer_byte_rate="1000")
    expected = {"producer_byte_rate": 5000, "consumer_byte_rate": 2000, "request_percentage": 50}
    until_equal(lambda: stored(site), [(entity, expected)])

    tab.open("/quotas")
    change(controller_mutation_rate=7)
    tab.refused("Delete", "Partition changes is now 7/s")
    assert stored(site) == [(entity, expected | {"controller_mutation_rate": 7})]
