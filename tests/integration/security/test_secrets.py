"""A secret in the wrong place must not appear in the output of the command line or the server."""

import os
import signal
import subprocess

from harness.case import quick
from harness.cli import CliTest
from harness.cluster import Options
from harness.wait import wait_for

HEX = "9f86d081884c7d659a2feaa0c55ad015"
BASE64 = "n4bQgYhMfWWaL/qgxVrQFaO+TxsrC4Is0V1sFbDwCgg"
TOKEN = "ikv_0123456789abcdef_Zm9yLXRlc3Rpbmctb25seS1hLXRva2Vu"
PEM = f"-----BEGIN PRIVATE KEY-----\n{BASE64}\n{BASE64}=\n-----END PRIVATE KEY-----\n"
PASSWORD = "hunter2"
MALFORMED_URL = f"redis:/user:{PASSWORD}@127.0.0.1"
SECRETS = (HEX, BASE64 + "=", TOKEN, PEM, PEM.replace("\n", "\\n"), MALFORMED_URL)
PARTS = (HEX[:12], BASE64[:12], BASE64[-12:], TOKEN[21:33], PASSWORD)


class SecretsTest(CliTest):
    def assert_clean(self, output):
        for part in PARTS:
            self.assertNotIn(part, output)

    def check_cli(self, *arguments):
        with self.subTest(arguments=arguments):
            result = self.run_cli(*arguments, expect=None, timeout_s=30)
            self.assertNotEqual(result.code, 0, result)
            self.assert_clean(result.text + result.err)

    def run_server(self, *arguments, **environment):
        result = subprocess.run(
            [Options.binary, *arguments], env={**os.environ, **environment}, cwd=self.folder,
            capture_output=True, text=True, timeout=120, check=False,
        )
        self.assertNotEqual(result.returncode, 0, result)
        return result.stdout + result.stderr

    def check_server(self, *arguments, **environment):
        with self.subTest(arguments=arguments, environment=environment):
            self.assert_clean(self.run_server(*arguments, **environment))

    @staticmethod
    def bad_targets(node):
        """Backup targets that are refused before any request is sent."""
        address = f"127.0.0.1:{node.port}"
        bucket = f"s3://bucket?endpoint=http://{address}"
        return (
            f"s3://id:{PASSWORD}@bucket?endpoint=http://{address}",
            f"s3://id:{BASE64}@bucket?endpoint=http://{address}",
            f"s3://bucket?endpoint=http://id:{PASSWORD}@{address}",
            f"s3://bucket?endpoint=id:{PASSWORD}@{address}",
            f"{bucket}&secret_key={PASSWORD}",
            f"{bucket}&{BASE64}=",
            f"{bucket}&credentials={BASE64}",
            f"{bucket}&credentials={BASE64}%",
            f"{bucket}&key_file={HEX}",
            f"https://id:{PASSWORD}@{address}/bucket",
            f"https://{address}/bucket?X-Amz-Signature={HEX}",
        )

    def test_the_command_line(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        cluster.make_certificates()
        cluster.start()
        self.use(cluster)
        address = f"127.0.0.1:{cluster[1].port}"
        admin = ("--user", "admin", "--secret-file", self.path("admin", cluster.admin_secret))
        tls = ("get", "a", "--server", f"rediss://{address}")
        certificate = cluster.certificate("client.pem")
        for secret in SECRETS:
            self.check_cli("get", "a", "--token-file", secret)
            self.check_cli("get", "a", "--json", "--user", "admin", "--secret-file", secret)
            self.check_cli("get", "a", "--config", secret)
            self.check_cli(*tls, "--ca-file", secret)
            self.check_cli(*tls, "--cert-file", secret)
            self.check_cli(*tls, "--cert-file", certificate, "--key-file", secret)
            self.check_cli("import", secret, *admin)
            self.check_cli(secret)
        self.check_cli("get", "a", "--config", self.path("secret", BASE64 + "=\n"))
        self.check_cli("get", "a", f"--password={PASSWORD}")
        self.check_cli("get", "a", f"-a{PASSWORD}")
        for option in ("--project", "--user", "--timeout", "--consistency", "--db"):
            self.check_cli("get", "a", *admin, option, TOKEN)
        self.check_cli("project", "info", TOKEN, *admin)
        self.check_cli("project", "delete", TOKEN, *admin)
        for url in (f"redis://u:{PASSWORD}@{address}/x", f"redis://u:{PASSWORD}/@{address}",
                    f"valkey://u:{PASSWORD}@{address}", f"REDIS://u:{PASSWORD} @{address}",
                    f"u:{PASSWORD}@{address}", f"redis://{address}?password={PASSWORD}"):
            self.check_cli("get", "a", "--server", url)
            self.check_cli("import", url, *admin)
            self.check_cli("compare", url, *admin)
        server = ("--program", Options.binary)
        for target in self.bad_targets(cluster[1]):
            self.check_cli("backup", target, *admin)
            self.check_cli("backup", "--list", target, *admin)
            self.check_cli("backup", "--verify", target, *admin)
            settings = self.path("backup.conf", f"target = {target}\n")
            self.check_cli("backup", "--check", settings, *admin)
            self.check_cli("archive", target, *admin)
            self.check_cli("project", "restore", target, "shop", "copy", *server, *admin)
        self.check_cli("backup", "--list", self.path("secret"), *admin)
        settings = self.path("backup.conf", f"target = {self.folder}\nkey_file = {HEX}\n")
        self.check_cli("backup", "--list", settings, *admin)
        mistyped = self.path("no-such-token")
        self.assertIn(mistyped, self.run_cli("get", "a", "--token-file", mistyped, expect=None).err)

    @quick
    def test_the_configuration_and_offline_commands(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        cluster.use_tls(clients="optional")
        config = ("--config", cluster[1].config_path)
        check = (*config, "--check-config")
        for secret in SECRETS:
            for key in ("tls_key", "tls_cert", "admin_token_file", "service_token_file", "auth",
                        "admin_token"):
                self.check_server(*check, "--set", f"{key}={secret}")
                self.check_server(*check, **{f"INVOKE_KVD_{key.upper()}": secret})
            self.check_server(*check, "--set", secret)
            self.check_server(*check, f"--admin-token={secret}")
            self.check_server("--check-config", "--config", secret)
        self.check_server(*check, "--set", f"tls_key={PEM * 50}")
        self.check_server(*check, "--set", f"password={PASSWORD}")
        self.check_server(*check, "--set", f"http_public_url=https://u:{PASSWORD}@127.0.0.1")
        self.check_server("--check-config", "--config", self.path("secret", BASE64 + "=\n"))
        # Without --check-config, the log reports this error.
        self.check_server(*config, "--set", f"admin_token_file={HEX}")
        self.check_server("verify", TOKEN)
        self.check_server("export", TOKEN, "0", self.path("out"))
        for target in self.bad_targets(cluster[1]):
            self.check_server("restore", target, *config)
            self.check_server("restore", target, "--project", "shop")
        mistyped = self.path("no-such-key")
        self.assertIn(mistyped, self.run_server(*check, "--set", f"tls_key={mistyped}"))

    @quick
    def test_a_reload(self):
        cluster = self.make_cluster(1, shards=1)
        cluster.require_authentication()
        cluster.start()
        node = cluster[1]
        node.settings["auth"] = HEX
        node.write_config()
        node.send_signal(signal.SIGHUP)
        wait_for(lambda: "configuration not reloaded" in node.log(), "the error of the reload")
        self.assert_clean(node.log())
