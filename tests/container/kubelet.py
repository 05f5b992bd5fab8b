"""Turns rendered Kubernetes objects into containers, as the controllers and the kubelet would."""

import os
import ssl

from chart import find, pod_template
from checks import request, wait_healthy
from runtime import Spec, output_of


def value_of(variable, container):
    if "value" in variable:
        return variable["value"]
    return {"status.podIP": container.address}[variable["valueFrom"]["fieldRef"]["fieldPath"]]


class Release:
    def __init__(self, engine, objects, secrets):
        self.engine, self.objects, self.secrets = engine, objects, secrets
        self.claims = {}  # pod name -> directory
        self.pods = []

    @property
    def stateful_set(self):
        return find(self.objects, "StatefulSet")

    @property
    def node(self):
        """The definition of the nodes' container."""
        return pod_template(self.stateful_set)["spec"]["containers"][0]

    def _files(self, source):
        if "configMap" in source:
            found = find(self.objects, "ConfigMap")
            assert found["metadata"]["name"] == source["configMap"]["name"]
            return found["data"]
        secret = source["secret"]
        data = self.secrets[secret.get("secretName") or secret["name"]]
        return {item["path"]: data[item["key"]] for item in secret.get("items", [])} or data

    def _volume(self, volume, group):
        directory = self.engine.new_directory(0, group, 0o2777)
        if "emptyDir" in volume:
            return directory
        options = volume.get("projected") or volume["secret"]
        (directory / "..data").mkdir()
        for source in options.get("sources", [volume]):
            for name, text in self._files(source).items():
                path = directory / "..data" / name
                path.write_text(text)
                os.chown(path, 0, group)
                path.chmod(options.get("defaultMode", 0o644) | 0o440)
                (directory / name).symlink_to(f"..data/{name}")
        return directory

    def configure(self, container, workload):
        pod = pod_template(workload)["spec"]
        (definition,) = pod["containers"]
        security = pod["securityContext"]
        group = security["fsGroup"]
        volumes = {volume["name"]: self._volume(volume, group) for volume in pod["volumes"]}
        for claim in workload["spec"].get("volumeClaimTemplates", []):
            if container.name not in self.claims:
                self.claims[container.name] = self.engine.new_directory(0, group, 0o2775)
                (self.claims[container.name] / "lost+found").mkdir(mode=0o770)
            volumes[claim["metadata"]["name"]] = self.claims[container.name]
        container.spec = Spec(
            environment={item["name"]: value_of(item, container) for item in definition["env"]},
            user=f"{security['runAsUser']}:{security['runAsGroup']}",
            command=definition.get("command"),
            mounts=[
                (volumes[mount["name"]], mount["mountPath"], mount.get("readOnly", False))
                for mount in definition["volumeMounts"]
            ],
            read_only=definition["securityContext"]["readOnlyRootFilesystem"],
            memory_bytes=int(definition["resources"]["limits"]["memory"].removesuffix("Gi")) << 30,
        )
        return container

    def create(self, kind):
        """Creates the pod of the CronJob or the Deployment."""
        workload = find(self.objects, kind)
        name = pod_template(workload)["spec"]["hostname"]
        return self.configure(self.engine.create(name), workload)

    def create_missing_pods(self):
        spec, existing = self.stateful_set["spec"], len(self.pods)
        for ordinal in range(existing, spec["replicas"]):
            name = f"{self.stateful_set['metadata']['name']}-{ordinal}"
            pod = self.engine.create(name, f"{name}.{spec['serviceName']}")
            self.pods.append(self.configure(pod, self.stateful_set))
        return self.pods[existing:]

    def service_port(self, name):
        """Returns the name of the service that has this port, and the pods' port number."""
        labels = pod_template(self.stateful_set)["metadata"]["labels"]
        (found,) = (
            (item["metadata"]["name"], port.get("targetPort", port["port"]))
            for item in self.objects
            if item["kind"] == "Service" and item["spec"]["selector"].items() <= labels.items()
            for port in item["spec"]["ports"]
            if port["name"] == name
        )
        return found

    def passes(self, pod, probe):
        if "exec" in self.node[probe]:
            return pod.execute(*self.node[probe]["exec"]["command"]).returncode == 0
        get = self.node[probe]["httpGet"]
        (port,) = (p["containerPort"] for p in self.node["ports"] if p["name"] == get["port"])
        # The kubelet does not verify certificates.
        tls = ssl._create_unverified_context() if get.get("scheme") == "HTTPS" else None
        try:
            return request((pod.address, port), pod.address, get["path"], tls=tls)[0] == 200
        except OSError:
            return False

    def is_ready(self, pod):
        return all(self.passes(pod, f"{n}Probe") for n in ("startup", "liveness", "readiness"))

    def wait(self):
        self.engine.wait_for(lambda: all(map(self.is_ready, self.pods)), "all pods to be ready")
        wait_healthy(self.pods[0])

    def pre_stop(self, pod):
        return output_of(pod.execute(*self.node["lifecycle"]["preStop"]["exec"]["command"]))

    def roll(self):
        """Replaces the pods from the last to the first, each when the previous one is ready."""
        grace_s = pod_template(self.stateful_set)["spec"]["terminationGracePeriodSeconds"]
        for pod in reversed(self.pods):
            assert self.pre_stop(pod).endswith("healthy")
            assert pod.stop(grace_s) == 0
            self.configure(pod, self.stateful_set).start()
            self.engine.wait_for(lambda: self.is_ready(pod), f"{pod.name} to be ready")

    def lose_volumes(self, *pods):
        for pod in pods:
            pod.stop()
            del self.claims[pod.name]
        for pod in pods:
            self.configure(pod, self.stateful_set).start()
