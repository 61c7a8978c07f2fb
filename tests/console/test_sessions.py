"""A page outlasts its session: nothing typed is lost, and nothing is sent as another user."""

import pytest
from playwright.sync_api import expect

from console.site import PASSWORD
from console.test_export import exported
from console.test_messages import numbered, values
from harness.web import avro


@pytest.fixture
def own(site, new_tab):
    return new_tab(site.url).log_in()


def log_in_again(tab, password=PASSWORD):
    tab.page.locator("#login [name=password]").fill(password)
    tab.button("Log in").click()


def test_a_filled_form_outlasts_the_end_of_its_session(site, own, topic):
    schema = avro(age="int")["schema"]
    own.open("/schemas")
    own.button("New subject").click()
    own.fill(subject=topic, schema=schema)
    assert own.post("/logout").ok
    own.button("Register").click()
    expect(own.page.locator("#login")).to_be_visible()
    own.page.keyboard.press("Escape")
    log_in_again(own, "wrong")
    own.sees("the password is wrong", "#login")
    log_in_again(own)
    own.sees("try again", "#create")
    assert topic not in site.registry.call("GET /subjects")
    expect(own.page.locator("[name=schema]")).to_have_value(schema)
    own.submit("Register")
    assert site.registry.call(f"GET /subjects/{topic}/versions") == [1]


def test_a_page_refreshes_again_after_a_new_login(site, own, topic):
    own.open("/groups", filter=topic)
    assert own.post("/logout").ok
    expect(own.page.locator("#login")).to_be_visible()
    site.commit(topic, topic, [0])
    log_in_again(own)
    own.sees(topic, "table")
    own.follow(topic)
    own.submit("Delete group")


def test_a_search_and_its_export_go_on_after_a_new_login(site, own, topic):
    site.produce(topic, numbered(range(120)))
    own.open("/messages", topic=topic, search="v")
    assert own.values() == values(119, 69, -1)
    assert own.post("/logout").ok
    own.button("Load more").click()
    log_in_again(own)
    assert own.values() == values(119, 19, -1)
    assert exported(own) == values(119, -1, -1)
    assert own.page.inner_text("#problems") == ""


def test_a_page_of_one_user_sends_nothing_as_another(site, new_tab, topic):
    site.add_user("paul")
    paul = new_tab(site.url).log_in("paul")
    paul.button("New topic").click()
    assert paul.post("/login", user="admin", password=PASSWORD).ok
    paul.refused("Create", "now logged in as admin", name=f"{topic}-new")
    assert paul.page.request.get("/topic/partitions", params={"topic": f"{topic}-new"}).status == 404
