"""A PostgreSQL server for comparisons with Keyv."""

import os
import pwd
import shutil
import subprocess

from common import Credentials, Processes, free_ports, give_up, wait_until

POSTGRES_PROGRAMS = "/usr/lib/postgresql"


class Postgres:
    """A server with its default configuration: commits are on disk before they are answered."""

    def __init__(self, directory: str) -> None:
        os.makedirs(directory)
        self.directory = directory
        self.data = os.path.join(directory, "data")
        self.processes = Processes(os.path.join(directory, "logs"))
        (self.port,) = free_ports(1)
        self.as_user: list[str] = []
        if os.geteuid() == 0:  # it refuses to run as root
            user = pwd.getpwnam("postgres")
            os.chown(directory, user.pw_uid, user.pw_gid)
            self.as_user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--init-groups"]

    def start(self, credentials: Credentials | None = None) -> None:
        """Credentials enable TLS."""
        command = [self._program("initdb"), "-D", self.data, "-U", "postgres", "--auth=trust"]
        command = [*self.as_user, *command]
        result = subprocess.run(command, capture_output=True, text=True, cwd="/", check=False)
        if result.returncode != 0:
            give_up(f"initdb: {result.stderr}")
        command = [self._program("postgres"), "-D", self.data, "-k", self.directory]
        command += ["-p", str(self.port), "-h", "127.0.0.1"]
        if credentials is not None:
            for source, name in ((credentials.cert, "server.crt"), (credentials.key, "server.key")):
                path = shutil.copy(source, f"{self.data}/{name}")
                os.chown(path, os.stat(self.data).st_uid, -1)
                os.chmod(path, 0o600)
            command += ["-c", "ssl=on"]
        self.processes.start("postgres", [*self.as_user, *command])
        wait_until(self._serves, "PostgreSQL to serve")

    def _program(self, name: str) -> str:
        for version in sorted(os.listdir(POSTGRES_PROGRAMS), key=float, reverse=True):
            path = os.path.join(POSTGRES_PROGRAMS, version, "bin", name)
            if os.path.exists(path):
                return path
        give_up(f"no {name} below {POSTGRES_PROGRAMS}")

    def _serves(self) -> bool:
        command = [self._program("pg_isready"), "-q", "-h", "127.0.0.1", "-p", str(self.port)]
        return subprocess.run(command, check=False).returncode == 0
