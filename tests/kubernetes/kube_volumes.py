"""What a pod gets from other objects: its volumes and its environment variables."""

import base64
import os
import re
import shutil
import stat
import time
from pathlib import Path

import kube_api
from kube_api import Missing, Object, Objects

Files = dict[str, tuple[bytes, int]]  # path: content and mode


def provision(claim: Object) -> None:
    """Creates the volume for a claim. Like a new file system, it belongs to root."""
    metadata = claim["metadata"]
    name = f"pvc-{metadata['uid']}"
    directory = Path("volumes", name).absolute()
    if directory.exists():
        return
    (directory / "lost+found").mkdir(mode=0o700, parents=True)
    kube_api.request("POST", "/api/v1/persistentvolumes", {
        "metadata": {"name": name},
        "spec": {"accessModes": claim["spec"]["accessModes"],
                 "capacity": claim["spec"]["resources"]["requests"],
                 "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
                 "hostPath": {"path": str(directory)},
                 "storageClassName": claim["spec"]["storageClassName"]}})


def apply_fs_group(directory: Path, group: int, bits: int) -> None:
    for path in [directory, *directory.rglob("*")]:
        os.lchown(path, -1, group)
        if path.is_symlink():
            continue
        mode = path.stat().st_mode | bits
        if path.is_dir():
            mode |= stat.S_ISGID | 0o110
        path.chmod(mode)


def publish(directory: Path, files: Files, group: int | None) -> None:
    """Replaces all files in one step, with a new directory behind the link `..data`."""
    version = directory / f"..{time.time_ns()}"
    version.mkdir(parents=True)
    for name, (content, mode) in files.items():
        path = version / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        path.chmod(mode)
    if group is not None:
        apply_fs_group(version, group, 0o440)
    (directory / "..new").symlink_to(version.name)
    (directory / "..new").rename(directory / "..data")
    for name in os.listdir(version):
        if not (directory / name).is_symlink():
            (directory / name).symlink_to(f"..data/{name}")
    for path in directory.iterdir():
        if not path.exists():
            path.unlink()
        elif not path.is_symlink() and path != version:
            shutil.rmtree(path)


def expand(text: str, variables: dict[str, str]) -> str:
    """Replaces $(NAME) and $$."""
    return re.sub(r"\$\$|\$\((\w+)\)", lambda m: variables.get(m[1], m[0]) if m[1] else "$", text)


class Sources:
    """The sources of one pod. Methods raise Missing if a required object or key is absent."""

    def __init__(self, objects: Objects, pod: Object, directory: Path) -> None:
        self.objects = objects
        self.pod = pod
        self.directory = directory
        self.namespace = pod["metadata"]["namespace"]
        self.security = pod["spec"]["securityContext"]
        self.paths: dict[str, Path] = {}
        self.published: dict[str, Files] = {}
        self.token = b""

    def read_field(self, path: str) -> str:
        value = self.pod
        for quoted, plain in re.findall(r"\['(.*?)'\]|(\w+)", path):
            value = value.get(quoted or plain, "")
        return str(value)

    def read_data(self, kind: str, reference: Object) -> dict[str, bytes]:
        name = reference.get("secretName") or reference["name"]
        try:
            found = self.objects.get(f"{kind.lower()}s", self.namespace, name)
        except Missing:
            if reference.get("optional"):
                return {}
            raise
        decode = base64.b64decode if kind == "secret" else str.encode
        return {key: decode(value or "") for key, value in found.get("data", {}).items()}

    def read_token(self) -> bytes:
        if not self.token:
            account = self.pod["spec"]["serviceAccountName"]
            path = f"/api/v1/namespaces/{self.namespace}/serviceaccounts/{account}/token"
            self.token = kube_api.request("POST", path, {"spec": {}})["status"]["token"].encode()
        return self.token

    def read_files(self, kind: str, source: Object, mode: int) -> Files:
        files: Files = {}
        if kind == "projected":
            for part in source["sources"]:
                ((part_kind, part_source),) = part.items()
                files |= self.read_files(part_kind, part_source, mode)
        elif kind == "serviceAccountToken":
            if "fsGroup" in self.security:
                mode = 0o600
            files[source["path"]] = (self.read_token(), mode)
        elif kind == "downwardAPI":
            for item in source["items"]:
                value = self.read_field(item["fieldRef"]["fieldPath"])
                files[item["path"]] = (value.encode(), mode)
        else:
            data = self.read_data(kind, source)
            for item in source.get("items", [{"key": key, "path": key} for key in data]):
                if item["key"] in data:
                    files[item["path"]] = (data[item["key"]], item.get("mode", mode))
                elif not source.get("optional"):
                    raise Missing(f"the key {item['key']} does not exist")
        return files

    def attach(self, name: str, kind: str, source: Object) -> Path:
        if kind == "emptyDir":
            path = self.directory / name
            path.mkdir(parents=True)
            path.chmod(0o777)
        else:
            claim = self.objects.get("persistentvolumeclaims", self.namespace, source["claimName"])
            path = Path("volumes", f"pvc-{claim['metadata']['uid']}").absolute()
        group = self.security.get("fsGroup")
        only_once = self.security.get("fsGroupChangePolicy") == "OnRootMismatch"
        is_done = only_once and path.stat().st_gid == group
        if group is not None and not is_done and not source.get("readOnly"):
            apply_fs_group(path, group, 0o660)
        return path

    def update_volumes(self) -> None:
        for volume in self.pod["spec"].get("volumes", []):
            name = volume["name"]
            (kind,) = set(volume) - {"name"}
            if kind in ("emptyDir", "persistentVolumeClaim"):
                if name not in self.paths:
                    self.paths[name] = self.attach(name, kind, volume[kind])
                continue
            files = self.read_files(kind, volume[kind], volume[kind]["defaultMode"])
            if files != self.published.get(name):
                self.paths[name] = self.directory / name
                publish(self.paths[name], files, self.security.get("fsGroup"))
                self.published[name] = files

    def read_variables(self, container: Object) -> dict[str, str]:
        variables: dict[str, str] = {}
        for source in container.get("envFrom", []):
            (kind,) = set(source) - {"prefix"}
            for key, value in self.read_data(kind.removesuffix("Ref"), source[kind]).items():
                variables[source.get("prefix", "") + key] = value.decode()
        for variable in container.get("env", []):
            name = variable["name"]
            if "valueFrom" not in variable:
                variables[name] = expand(variable.get("value", ""), variables)
                continue
            ((kind, source),) = variable["valueFrom"].items()
            if kind == "fieldRef":
                variables[name] = self.read_field(source["fieldPath"])
                continue
            data = self.read_data(kind.removesuffix("KeyRef"), source)
            if source["key"] in data:
                variables[name] = data[source["key"]].decode()
            elif not source.get("optional"):
                raise Missing(f"the key {source['key']} does not exist")
        return self.read_service_links() | variables

    def read_service_links(self) -> dict[str, str]:
        """A Service called "callsign" yields variables that look like options of callsignd."""
        services = [self.objects.get("services", "default", "kubernetes")]
        if self.pod["spec"]["enableServiceLinks"]:
            services += [service for service in self.objects.all("services")
                         if service["metadata"]["namespace"] == self.namespace
                         and service["spec"]["clusterIP"] != "None"]
        variables = {}
        for service in services:
            prefix = service["metadata"]["name"].upper().replace("-", "_")
            host = service["spec"]["clusterIP"]
            port = service["spec"]["ports"][0]["port"]
            variables[f"{prefix}_SERVICE_HOST"] = host
            variables[f"{prefix}_SERVICE_PORT"] = str(port)
            variables[f"{prefix}_PORT"] = f"tcp://{host}:{port}"
        return variables
