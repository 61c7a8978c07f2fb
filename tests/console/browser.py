"""Chromium, and the things that a user does on every page."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from playwright.sync_api import APIResponse, Browser, Locator, expect, sync_playwright

from console.site import PASSWORD, WAIT_SECONDS_MAX
from harness.waiting import until_equal


@contextmanager
def chromium() -> Iterator[Browser]:
    # It takes less than half the CPU time of the whole browser.
    program = shutil.which("chromium-headless-shell")
    assert program, "chromium-headless-shell is not on PATH; tests/run --wide installs it"
    expect.set_options(timeout=WAIT_SECONDS_MAX * 1000)
    # The browser looks up no host, and so reaches only the consoles on loopback.
    options = ["--disable-gpu", "--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=options)
        yield browser
        browser.close()


class Tab:
    """A browser tab with cookies of its own. It collects script errors and violations of the security policy."""

    def __init__(self, browser: Browser, url: str):
        self.url = url
        # The browser does not know the authority of the tests.
        self.page = browser.new_page(base_url=url, viewport={"width": 1200, "height": 720}, ignore_https_errors=True)
        self.page.set_default_timeout(WAIT_SECONDS_MAX * 1000)
        self.problems: list[str] = []
        self.confirms = True
        self.page.on("pageerror", lambda error: self.problems.append(str(error)))
        self.page.on("console", lambda it: self.problems.append(it.text) if "Security Policy" in it.text else None)
        self.page.on("dialog", lambda dialog: dialog.accept() if self.confirms else dialog.dismiss())

    def open(self, path: str, **query: object) -> None:
        self.page.goto(f"{path}?{urlencode(query)}" if query else path)

    def log_in(self, user: str = "admin", password: str = PASSWORD) -> Tab:
        self.open("/login", next="/topics")
        self.submit("Log in", user=user, password=password)
        return self

    def button(self, name: str, row: str = "") -> Locator:
        scope = self.page.locator("tr", has_text=row) if row else self.page
        return scope.get_by_role("button", name=name, exact=True)

    def fill(self, **fields: object) -> None:
        for name, value in fields.items():
            field = self.page.locator(f'[name="{name}"]:visible')
            if self.page.locator(f'select[name="{name}"]').count():
                field.select_option(str(value))
            else:
                field.fill(str(value))

    def submit(self, button: str, row: str = "", **fields: object) -> None:
        """Sends a form and waits for the next page."""
        self.fill(**fields)
        with self.page.expect_navigation():
            self.button(button, row).click()

    def refused(self, button: str, saying: str, **fields: object) -> None:
        self.fill(**fields)
        self.button(button).click()
        expect(self.page.get_by_role("alert")).to_contain_text(saying)

    def follow(self, link: str) -> None:
        with self.page.expect_navigation():
            self.page.get_by_role("link", name=link, exact=True).first.click()

    def go_back(self) -> None:
        self.page.go_back()
        # The browser restores fields after the page has loaded.
        self.page.evaluate("new Promise(done => requestAnimationFrame(() => setTimeout(done)))")

    def sees(self, text: str, selector: str = "main") -> None:
        expect(self.page.locator(selector)).to_contain_text(text)

    def table(self, selector: str = "table") -> list[list[str]]:
        script = "rows => rows.filter(row => !row.hidden).map(row => [...row.cells].map(it => it.textContent.trim()))"
        rows: list[list[str]] = self.page.locator(f"{selector} tbody tr").evaluate_all(script)
        return rows

    def lists(self, *cells: str, count: int = 1) -> None:
        """Expects so many rows that begin with the cells. It reloads, as Kafka's brokers learn of changes later."""

        def matching() -> int:
            found = sum(tuple(row[: len(cells)]) == cells for row in self.table())
            if found != count:
                self.page.reload()
            return found

        until_equal(matching, count)

    def values(self) -> list[str]:
        """The values in the message list, once it has stopped reading."""
        expect(self.page.locator("#stop")).to_be_hidden()
        return [row[4] for row in self.table()]

    def download(self, control: Locator) -> bytes:
        with self.page.expect_download() as download:
            control.click()
        return Path(download.value.path()).read_bytes()

    def post(self, path: str, **fields: Any) -> APIResponse:
        """Sends a form as the console's script does."""
        return self.page.request.post(path, data=urlencode(fields), headers={"Origin": self.url})
