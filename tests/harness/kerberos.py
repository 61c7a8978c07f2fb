"""Debian's KDC on loopback, with two realms. Brokers are in HOME, which trusts the users of AWAY."""

import os
import shutil
import signal
import socket
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.broker import free_port
from harness.paths import WORK
from harness.waiting import until

HOME = "HOME.TEST"
AWAY = "AWAY.TEST"
MODULE = "com.sun.security.auth.module.Krb5LoginModule"
PACKAGES = WORK / "kerberos"
# Java and MIT Kerberos both put the name of an address into the principal.
HOST = socket.getnameinfo(("127.0.0.1", 0), 0)[0].lower()
BROKER = f"kafka/{HOST}@{HOME}"
SECONDS_MAX = 60


def keytab_login(principal: str, keytab: Path) -> str:
    return f'{MODULE} required useKeyTab=true storeKey=true keyTab="{keytab}" principal="{principal}";'


def set_clock_offset(cache: Path, seconds: int) -> None:
    """A client adds this field of its ticket cache to its clock."""
    with cache.open("r+b") as file:
        assert file.read(8) == struct.pack(">4H", 0x504, 12, 1, 8), "version 4, with a time offset"
        file.write(struct.pack(">i", seconds))


class Kdc:
    def __init__(self, directory: Path):
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory
        self.port = free_port()
        self.config = directory / "krb5.conf"
        self.libraries = next((PACKAGES / "usr" / "lib").glob("*-linux-gnu"), None)
        assert self.libraries, "the KDC is missing: tests/setup/wide kerberos"
        # For brokers and clients.
        self.environment = {
            "KRB5_CONFIG": str(self.config),
            "KRB5CCNAME": str(directory / "no-tickets"),
            "KRB5RCACHEDIR": str(directory),
            "SASL_PATH": str(self.libraries / "sasl2"),
            "JDK_JAVA_OPTIONS": f"-Djava.security.krb5.conf={self.config}",
        }
        self._own_environment = os.environ | self.environment | {
            "KRB5_KDC_PROFILE": str(directory / "kdc.conf"),
            "LD_LIBRARY_PATH": str(self.libraries),
        }
        self._write_settings()
        for realm in (HOME, AWAY):
            self._run("kdb5_util", "-r", realm, "-P", "master", "create", "-s")
            self.administer(realm, "addprinc", "-pw", "trust", f"krbtgt/{HOME}@{AWAY}")
        self.start()

    def start(self) -> None:
        line = ["setpriv", "--pdeathsig", "KILL", self._program("krb5kdc"), "-n", "-r", HOME, "-r", AWAY]
        self.process = subprocess.Popen(line, env=self._own_environment)
        until("the KDC listens", self._is_listening)

    def end(self) -> None:
        self.process.kill()
        self.process.wait()

    @contextmanager
    def stopped(self) -> Iterator[None]:
        """Its ports stay open, and nothing answers."""
        self.process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def before(self, **further: object) -> list[str]:
        """What goes before a command that is to use these realms."""
        return ["env", *(f"{name}={value}" for name, value in (self.environment | further).items())]

    def log(self) -> str:
        return (self.directory / "kdc.log").read_text()

    def administer(self, realm: str, *command: object) -> None:
        self._run("kadmin.local", "-r", realm, "-p", "root/admin", *command)

    def keytab(self, principal: str) -> Path:
        """Creates the principal at the first call."""
        path = self._file_of(principal, "keytab")
        if not path.exists():
            self.administer(principal.split("@")[1], "addprinc", "-randkey", principal)
            self.renew_key(principal, path)
        return path

    def renew_key(self, principal: str, keytab: Path) -> None:
        """Gives the principal a new key, and adds that to the file."""
        self.administer(principal.split("@")[1], "ktadd", "-q", "-k", keytab, principal)

    def write_keytab(self, path: Path, keys: list[tuple[str, str, int]]) -> None:
        """Makes each key from a principal, a password and a version, without the KDC."""
        path.unlink(missing_ok=True)
        lines = [f"addent -password -p {name} -k {version} -e aes256-cts\n{word}\n" for name, word, version in keys]
        self._run("ktutil", typed=f"{''.join(lines)}wkt {path}\n")

    def login(self, principal: str) -> str:
        return keytab_login(principal, self.keytab(principal))

    def kinit(self, principal: str, *options: str, service: str = BROKER) -> Path:
        """A new ticket cache, which has a ticket for `service`."""
        cache = self._file_of(principal, os.urandom(4).hex())
        self._run("kinit", "-k", "-t", self.keytab(principal), "-c", cache, *options, principal)
        self._run("kvno", "-c", cache, service)
        return cache

    def _file_of(self, principal: str, ending: str) -> Path:
        return self.directory / f"{principal.replace('/', '-')}.{ending}"

    def _is_listening(self) -> bool:
        assert self.process.poll() is None, self.log()
        with socket.create_connection(("127.0.0.1", self.port)):
            return True

    def _program(self, name: str) -> str:
        found = shutil.which(name, path=f"{PACKAGES}/usr/sbin:{PACKAGES}/usr/bin")
        assert found, f"{name} is missing: tests/setup/wide kerberos"
        return found

    def _run(self, program: str, *arguments: object, typed: str = "") -> None:
        line = [self._program(program), *map(str, arguments)]
        done = subprocess.run(
            line, env=self._own_environment, input=typed, capture_output=True, text=True, timeout=SECONDS_MAX,
            check=False,
        )
        assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"

    def _write_settings(self) -> None:
        address = f"127.0.0.1:{self.port}"
        realms = "".join(f"{realm} = {{\nkdc = {address}\n}}\n" for realm in (HOME, AWAY))
        self.config.write_text(
            f"[libdefaults]\ndefault_realm = {HOME}\ndns_lookup_kdc = false\ndns_lookup_realm = false\n"
            f"dns_uri_lookup = false\n[realms]\n{realms}[domain_realm]\n{HOST} = {HOME}\n"
        )
        databases = "".join(
            f"{path.name} = {{\ndatabase_name = {path}\nkey_stash_file = {path}.key\n}}\n"
            for path in (self.directory / HOME, self.directory / AWAY)
        )
        (self.directory / "kdc.conf").write_text(
            f"[kdcdefaults]\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n[realms]\n{databases}"
            f"[dbmodules]\ndb_module_dir = {self.libraries}/krb5/plugins/kdb\n"
            f"[logging]\ndefault = FILE:{self.directory}/kdc.log\n"
        )
