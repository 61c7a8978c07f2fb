"""A cluster whose controller runs in the process of one of our brokers."""

from collections.abc import Sequence
from pathlib import Path

from harness.cluster import Cluster
from harness.nodes import CONTROLLER_ID, Node
from harness.toolbox import Toolbox


class CombinedCluster(Cluster):
    """`combined` is that node. It is among `brokers`, and `controller` stands for its controller listener."""

    def __init__(self, directory: Path, kinds: Sequence[str], toolbox: Toolbox):
        super().__init__(directory, kinds, toolbox, controller="corelane")
        self._place(CONTROLLER_ID, "corelane")
        self.combined = self.brokers[CONTROLLER_ID]
        of_broker, of_controller = self.combined.settings, self.controller.settings
        self.combined.settings = {
            **of_controller,
            **of_broker,
            **{name: f"{of_broker[name]},{of_controller[name]}" for name in ("listeners", "advertised.listeners")},
            "process.roles": "broker,controller",
            "corelane.controller.listen": "true",
        }
        self.combined.format_options = self.controller.format_options

    def start_controller(self) -> None:
        """It starts with its broker."""

    def spawn(self, node: Node) -> None:
        super().spawn(node)
        if node is self.combined:
            self.controller.process = node.process
