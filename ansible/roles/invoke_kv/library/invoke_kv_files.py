#!/usr/bin/python3
"""Installs several files of a node with a single Python process on the host."""

import grp
import os
import pwd
import re
import tempfile
from typing import Any

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: invoke_kv_files
short_description: Puts files of a node in place
description:
  - Writes each file whose content, owner or mode differs, in the order given.
  - Each takes the place of the old one in one step.
options:
  files:
    description: The files; one with neither C(content) nor C(secret) is a folder.
    type: list
    elements: dict
    required: true
    suboptions:
      path: {type: path, required: true, description: Where it goes.}
      content: {type: str, description: What is in it.}
      secret: {type: str, description: The name in C(secrets) of what is in it.}
      absent: {type: bool, default: false, description: Remove the file instead.}
      owner: {type: str, default: root, description: Whose it is.}
      group: {type: str, default: root, description: The group that it belongs to.}
      mode: {type: str, default: "0644", description: Who may do what with it.}
      validate: {type: str, description: A command that must succeed before; C(%s) is the new file.}
      mark: {type: path, description: An empty file that is there from before this one changes.}
      unmarked: {type: str, description: Lines that begin so may change without the mark.}
  secrets:
    description: Contents that nobody is shown.
    type: dict
    default: {}
author: the authors of invoke-kv
"""

SPECIFICATION = {
    "files": {
        "type": "list",
        "elements": "dict",
        "required": True,
        "options": {
            "path": {"type": "path", "required": True},
            "content": {"type": "str"},
            "secret": {"type": "str", "no_log": False},
            "absent": {"type": "bool", "default": False},
            "owner": {"type": "str", "default": "root"},
            "group": {"type": "str", "default": "root"},
            "mode": {"type": "str", "default": "0644"},
            "validate": {"type": "str"},
            "mark": {"type": "path"},
            "unmarked": {"type": "str"},
        },
    },
    "secrets": {"type": "dict", "default": {}, "no_log": True},
}


def attributes(path: str) -> tuple[int, int, int] | None:
    """Returns the owner, group and mode, or None if the path does not exist."""
    try:
        there = os.stat(path)
    except FileNotFoundError:
        return None
    return there.st_uid, there.st_gid, there.st_mode & 0o7777


def content(path: str) -> str | None:
    try:
        with open(path, encoding="utf-8", errors="replace", newline="") as file:
            return file.read()
    except FileNotFoundError:
        return None


def needs_mark(file: dict[str, Any], old: str | None, new: str) -> bool:
    """Returns whether the texts differ in any line that is not exempt from the comparison."""

    def lines(text: str) -> list[str]:
        may_differ = re.compile(file["unmarked"] or "$.")
        return [line for line in text.splitlines() if not may_differ.match(line)]

    return old is None or lines(old) != lines(new)


def write(
    module: AnsibleModule,
    file: dict[str, Any],
    text: str,
    wanted: tuple[int, int, int],
    marks: bool,
) -> None:
    """Replaces the file atomically. It never has wider permissions than requested."""
    path = file["path"]
    handle, part = tempfile.mkstemp(prefix=".ansible-", dir=os.path.dirname(path))
    try:
        with os.fdopen(handle, "w", encoding="utf-8", newline="") as stream:
            stream.write(text)
            stream.flush()
            os.fsync(stream.fileno())
        if file["validate"]:
            code, out, err = module.run_command(file["validate"].replace("%s", part))
            if code != 0:
                module.fail_json(msg=f"failed to validate {path}: {(err or out).strip()}")
        if marks and file["mark"]:
            with open(file["mark"], "a", encoding="utf-8"):
                pass
        os.chown(part, wanted[0], wanted[1])
        os.chmod(part, wanted[2])
        os.rename(part, path)
    finally:
        if os.path.exists(part):
            os.unlink(part)


def put(module: AnsibleModule, file: dict[str, Any]) -> dict[str, str] | None:
    """Returns the changes in the format of Ansible's --diff."""
    path = file["path"]
    owner, group = pwd.getpwnam(file["owner"]).pw_uid, grp.getgrnam(file["group"]).gr_gid
    wanted = owner, group, int(file["mode"], 8)
    found = attributes(path)
    shown = {"before_header": path, "after_header": path, "before": "", "after": ""}
    if file["absent"]:
        if found is not None and not module.check_mode:
            os.unlink(path)
        return shown if found is not None else None
    is_secret = file["secret"] is not None
    new = module.params["secrets"][file["secret"]] if is_secret else file["content"]
    old = content(path) if new is not None else None
    if found == wanted and old == new:
        return None
    if module.check_mode:
        pass
    elif new is not None and old != new:
        write(module, file, new, wanted, needs_mark(file, old, new))
    else:
        if found is None:
            os.mkdir(path, 0o700)
        os.chown(path, owner, group)
        os.chmod(path, wanted[2])
    if new is not None and not is_secret:
        shown.update(before=old or "", after=new)
    return shown


def main() -> None:
    module = AnsibleModule(argument_spec=SPECIFICATION, supports_check_mode=True)
    try:
        differences = [put(module, file) for file in module.params["files"]]
    except (OSError, KeyError) as error:
        module.fail_json(msg=str(error))
    changed = [shown for shown in differences if shown is not None]
    paths = [shown["after_header"] for shown in changed]
    module.exit_json(changed=bool(changed), diff=changed, paths=paths)


if __name__ == "__main__":
    main()
