"""deploy/kubernetes/callsign.yaml, installed by the commands at its top."""

import re

from cluster import TOP
from kube_namespace import Namespace


def test_the_manifest_yields_a_cluster(namespace: Namespace) -> None:
    manifest = (TOP / "deploy/kubernetes/callsign.yaml").read_text()
    commands = re.search(r"(?m)(?:^#   .*\n)+", manifest)[0]
    namespace.load_image("callsign:latest")
    namespace.use_all_nodes()
    namespace.run("bash", "-ec", re.sub(r"(?m)^#   ", "", commands))
    namespace.wait_rolled_out("callsign")
    done = namespace.exec("callsign-0", "callsign", "put", "printer", "1", "2", "--timeout=60",
                          "--endpoint=https://localhost:8101", "--ca=/etc/callsignd/http/ca.crt",
                          "--token-file=/etc/callsignd/http/pods.token")
    assert done.returncode == 0, done.stderr


def test_the_namespace_refuses_a_pod_without_restrictions(namespace: Namespace) -> None:
    namespace.kubectl("wait", "--for=create", "serviceaccount/default")
    done = namespace.attempt("kubectl", "run", "plain", "--image=callsign")
    assert 'violates PodSecurity "restricted' in done.stderr
