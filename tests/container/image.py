"""Builds the image of packaging/container with buildah."""

import json
from pathlib import Path

from runtime import ROOT, run


class Image:
    """The image of the working tree, on a cached Debian 13 root."""

    def __init__(self, directory: Path, package: str | None) -> None:
        self.directory = directory
        self.buildah = ("buildah", f"--root={directory}/storage", f"--runroot={directory}/run")
        if "localhost/invoke-kv" not in run(*self.buildah, "images"):
            self._build(package)
        container = run(*self.buildah, "from", "--pull-never", "localhost/invoke-kv")
        self.root = Path(run(*self.buildah, "mount", container))
        self.config = json.loads(run(*self.buildah, "inspect", container))["OCIv1"]["config"]

    def _build(self, package: str | None) -> None:
        base = run(ROOT / "scripts/lib/debian-root", "container", "trixie", "ca-certificates")
        container = run(*self.buildah, "from", "scratch")
        run(*self.buildah, "copy", container, base, "/")
        run(*self.buildah, "commit", "--rm", container, "base")
        options = ["--isolation=chroot", "--build-arg=BASE=localhost/base", "--tag=invoke-kv"]
        options.append(f"--build-arg=VERSION={run(ROOT / 'scripts/lib/version')}")
        if package:
            run("install", "-D", f"--target-directory={self.directory}/build/packages", package)
            options.append(f"--build-context=build={self.directory}/build")
        options.append(f"--file={ROOT}/packaging/container/Containerfile")
        run(*self.buildah, "build", *options, ROOT, timeout_s=3600)

    def compressed_bytes(self) -> int:
        run(*self.buildah, "push", "localhost/invoke-kv", f"oci:{self.directory}/image")
        digest = json.loads((self.directory / "image/index.json").read_text())["manifests"][0]
        manifest = self.directory / "image/blobs" / digest["digest"].replace(":", "/")
        return sum(layer["size"] for layer in json.loads(manifest.read_text())["layers"])
