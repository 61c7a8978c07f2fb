"""Requests of administrators: settings, features, ACLs, quotas and passwords."""

from controller.draws import BROKERS, UNKNOWN_BROKER, Draws, Fields, Request

TOPIC, BROKER, CLIENT_METRICS, GROUP = 2, 4, 16, 32
SET, DELETE, APPEND, SUBTRACT = range(4)
UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE = 1, 2, 3
ELR = "eligible.leader.replicas.version"
OF_ELECTIONS = {"min.insync.replicas": ["1", "2", "2", "3", "0"], "unclean.leader.election.enable": ["true", "false"]}
# The values of each type of resource. Some are invalid.
SETTINGS = {
    TOPIC: OF_ELECTIONS | {"retention.ms": ["1000", "soon"], "cleanup.policy": ["compact", "delete"], "unheard": ["1"]},
    BROKER: OF_ELECTIONS | {"log.retention.ms": ["1000000", "2000000"]},
    CLIENT_METRICS: {"interval.ms": ["1000", "1"], "metrics": ["some.", "other."]},
    GROUP: {"consumer.session.timeout.ms": ["50000", "soon"], "unheard": ["1"]},
}
USERS = ["alice", "bob"]


class AdminDraws(Draws):
    def _resource(self, is_incremental: bool) -> Fields:
        kind = self.one(TOPIC, TOPIC, TOPIC, TOPIC, BROKER, BROKER, CLIENT_METRICS, GROUP)
        names = {
            TOPIC: [*self.model.topics, "unknown"],
            BROKER: ["", "", "", str(self.one(*BROKERS)), str(self.one(*BROKERS, UNKNOWN_BROKER))],
        }
        configs: list[Fields] = []
        for name in self.some([*SETTINGS[kind], *["min.insync.replicas"] * (kind in names)], 2):
            configs.append({"name": name, "value": self.one(*SETTINGS[kind][name])})
            if is_incremental:
                configs[-1]["operation"] = self.one(*[SET] * 8, DELETE, DELETE, APPEND, SUBTRACT)
        return {"type": kind, "name": self.one(*names.get(kind, ["some"])), "configs": configs}

    def alter_configs(self) -> Request:
        is_incremental = self.chance(0.75)
        resources = [self._resource(is_incremental) for _ in range(self.one(1, 1, 2))]
        api = "IncrementalAlterConfigs" if is_incremental else "AlterConfigs"
        return Request(api, self.one(0, 1), {"resources": resources, "validate_only": self.chance(0.05)})

    def update_features(self) -> Request:
        levels = {
            ELR: [0, 1, 1, 2],
            "group.version": [0, 1, -1],
            "transaction.version": [0, 1, 2, 3],
            "metadata.version": [6, 29, 30, 31, 99],
            "kraft.version": [0, 1],
            "share.version": [0, 1],
            "unheard.version": [0, 1],
        }
        updates = []
        for name in self.some(list(levels), self.one(1, 1, 2)):
            level = self.one(*levels[name])
            fitting = SAFE_DOWNGRADE if level < self.model.features.get(name, 0) else UPGRADE
            kind = fitting if self.chance(0.8) else self.one(UPGRADE, SAFE_DOWNGRADE, UNSAFE_DOWNGRADE)
            updates.append({"feature": name, "level": level, "upgrade_type": kind, "allow_downgrade": kind != UPGRADE})
        validate_only = self.chance(0.1)
        version = self.one(1, 2) if validate_only else self.one(0, 1, 2)
        return Request("UpdateFeatures", version, {"updates": updates, "validate_only": validate_only})

    def switch_elr(self, level: int) -> Request:
        update = {"feature": ELR, "level": level, "upgrade_type": UPGRADE if level else SAFE_DOWNGRADE}
        return Request("UpdateFeatures", 2, {"updates": [update]})

    def create_acls(self) -> Request:
        def acl() -> Fields:
            fields = {
                "resource_type": self.one(2, 3),
                "resource_name": self.one("a", "ab", "*"),
                "resource_pattern_type": self.one(3, 4),
                "principal": f"User:{self.one(*USERS)}",
                "host": "*",
                "operation": self.one(3, 4),
                "permission_type": 3,
            }
            return self.spoiled(fields, 0.2, {"resource_name": ""}, {"resource_type": 4}, {"principal": "nobody"})

        creations = [acl() for _ in range(self.one(1, 3))]
        return Request("CreateAcls", self.one(1, 3), {"creations": creations + creations[: self.chance(0.2)]})

    def delete_acls(self) -> Request:
        def matching() -> Fields:
            return {
                "resource_type_filter": self.one(1, 2),
                "resource_name_filter": self.one(None, "a", "abc"),
                "pattern_type_filter": self.one(1, 2, 3, 4),
                "principal_filter": self.one(None, f"User:{self.one(*USERS)}"),
                "operation": self.one(1, 1, 3),
                "permission_type": 1,
            }

        return Request("DeleteAcls", self.one(1, 3), {"filters": [matching() for _ in range(self.one(1, 2))]})

    def alter_quotas(self) -> Request:
        """No quota of request time is among them: it would slow the run itself down."""
        user = {"type": "user", "name": self.one(None, *USERS)}
        client = {"type": "client-id", "name": self.one(None, "app")}
        address = {"type": "ip", "name": self.one(None, "127.0.0.1")}
        valid = [[user], [client], [user, client], [address]]
        invalid = [[], [user, user], [user, address], [{"type": "unheard", "name": "x"}], [user | {"name": ""}]]
        entries = []
        for entity in self.some(valid if self.chance(0.8) else valid + invalid, 2):
            keys = ["producer_byte_rate", "consumer_byte_rate"] if entity != [address] else ["connection_creation_rate"]
            ops = [
                {"key": key, "value": self.one(10.0, 10.0, 20.0, 20.0, 0.5, -1.0), "remove": self.chance(0.25)}
                for key in self.some(keys if self.chance(0.9) else ["unheard", "connection_creation_rate"], 2)
            ]
            entries.append({"entity": entity, "ops": ops})
        # Only Kafka would store a quota for a user who is named twice.
        validate_only = self.chance(0.1) or any(entry["entity"] == [user, user] for entry in entries)
        return Request("AlterClientQuotas", self.one(0, 1), {"entries": entries, "validate_only": validate_only})

    def alter_passwords(self) -> Request:
        def credential() -> Fields:
            fields = {"name": self.one(*USERS), "mechanism": self.one(1, 2)}
            return self.spoiled(fields, 0.1, {"name": ""}, {"mechanism": 0})

        def password() -> Fields:
            iterations = self.one(4_096, 4_096, 8_192, 16_384, 4_095, 16_385)
            return {"iterations": iterations, "salt": b"salt", "salted_password": self.random.randbytes(32)}

        fields = {
            "deletions": [credential() for _ in range(self.one(0, 1))],
            "upsertions": [credential() | password() for _ in range(self.one(0, 0, 1, 1, 2))],
        }
        return Request("AlterUserScramCredentials", 0, fields)
