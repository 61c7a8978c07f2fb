"""Makes the pictures of docs/operate/console.md. Run it in tests/: .work/venv/bin/python -m console.screenshots"""

import io
import json
import random
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

import fastavro
from PIL import Image

from console.browser import Tab, chromium
from console.site import Site, running
from harness.broker import Corelane
from harness.paths import REPOSITORY
from harness.topics import create_topic
from harness.web import avro

PICTURES = REPOSITORY / "docs" / "operate" / "console"
COLOURS = 256


def fill(site: Site) -> None:
    for name, partitions in (("orders", 3), ("payments", 6), ("page-views", 8)):
        create_topic(site.broker, name, partitions)
    site.registry.register("orders-value", avro("Order", item="string", city="string", cents="int"))
    body = avro("Order", item="string", city="string", cents="long")
    prefix = b"\0" + site.registry.register("orders-value", body).to_bytes(4)
    schema = fastavro.parse_schema(json.loads(body["schema"]))
    draw, now_ms = random.Random(1), int(time.time() * 1000)

    def order(number: int) -> dict[str, Any]:
        item, city = draw.choice(["lamp", "desk", "chair"]), draw.choices(["Oslo", "Lisbon"], [100, 1])[0]
        value = io.BytesIO()
        fastavro.schemaless_writer(value, schema, {"item": item, "city": city, "cents": draw.randrange(900, 40_000)})
        return {
            "key": f"order-{number}",
            "value": prefix + value.getvalue(),
            "headers": {"source": draw.choice(["web", "app"])},
            "timestamp": now_ms - (12_000 - number) * 137,
        }

    site.produce("orders", map(order, range(12_000)))
    site.commit("billing", "orders", [3890, 2710, 3902])


def save(tab: Tab, name: str, height: int) -> None:
    tab.page.mouse.move(0, 0)
    picture = Image.open(io.BytesIO(tab.page.screenshot())).convert("RGB")
    picture = picture.crop((0, 0, picture.width, height)).quantize(COLOURS)
    picture.save(PICTURES / f"{name}.png", optimize=True)


def photograph(site: Site, tab: Tab) -> None:
    tab.open("/messages", topic="orders", search="lisbon")
    tab.sees("50 matches")
    tab.page.locator("[data-record]").nth(1).click()
    tab.sees("Send again")
    save(tab, "messages", 720)
    tab.open("/group", group="billing")
    save(tab, "group", 430)
    tab.open("/schema", subject="orders-value")
    save(tab, "schema", 640)
    tab.open("/")
    tab.sees("Shard 0")
    load = "perf producer -t page-views --num-records 8000 --record-size 500 --throughput 2000"
    subprocess.run([Corelane.binary, *load.split(), "-b", site.broker.address], check=True, capture_output=True)
    save(tab, "cluster", 720)


def main() -> None:
    PICTURES.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as data, running("corelane-2", Path(data)) as site, chromium() as browser:
        fill(site)
        photograph(site, Tab(browser, site.url).log_in())


if __name__ == "__main__":
    main()
