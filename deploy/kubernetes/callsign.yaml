# Three replicas with TLS and tokens. First create their secrets, outside of the checkout. Keep
# secrets/ca.key, which renews the certificates:
#
#   deploy=$PWD/deploy
#   umask 077
#   mkdir -p ~/callsign-kubernetes && cd ~/callsign-kubernetes
#   "$deploy"/make-certificates secrets replica 1 2 3
#   "$deploy"/make-certificates secrets http callsign localhost \
#     callsign-0.callsign-peers callsign-1.callsign-peers callsign-2.callsign-peers
#   callsignd token new secrets/tokens pods  admin   > secrets/pods.token
#   callsignd token new secrets/tokens metrics metrics > secrets/metrics.token
#   kubectl create secret generic callsign-peers --from-file=secrets/ca.crt \
#     --from-file=secrets/replica-1.crt --from-file=secrets/replica-1.key \
#     --from-file=secrets/replica-2.crt --from-file=secrets/replica-2.key \
#     --from-file=secrets/replica-3.crt --from-file=secrets/replica-3.key
#   kubectl create secret generic callsign-http --from-file=secrets/ca.crt \
#     --from-file=secrets/http.crt --from-file=secrets/http.key \
#     --from-file=secrets/tokens --from-file=secrets/pods.token
#   kubectl apply -f "$deploy"/kubernetes/callsign.yaml
#   for pod in callsign-0 callsign-1 callsign-2; do \
#     until kubectl exec $pod -- touch /var/lib/callsignd/data/bootstrap; do sleep 2; done; done
#
# The last command confirms that the empty pods may start a new cluster. If all volumes are lost,
# they wait for it again, because holders of locks may still run. So never automate it, and read
# "Locks after a loss of data" in docs/operations/recovery.md before you repeat it.
#
# cert-manager can make the certificates as well: one for each replica whose only
# name is the URI spiffe://callsign/callsign/replica/ID, with both purposes.
#
# Clients in the cluster use https://callsign:8101 with ca.crt and a token. This address leads to
# replicas that are ready. To change replicas faster after a failure, give a client all three:
# https://callsign-0.callsign-peers:8101 and so on. For clients in other namespaces, add
# callsign.NAMESPACE.svc and '*.callsign-peers.NAMESPACE.svc' to the certificate. Notes:
# - The replicas start at the same time, and find each other before they are ready
#   (publishNotReadyAddresses), because at the first start each one needs the others.
# - The liveness probe does not need a quorum. So if a majority is down, the other replicas are not
#   restarted.
# - Before the pod of the leader ends, it transfers the leadership and continues to serve requests.
#   Then it pauses, until the Service sends it no new ones. After SIGTERM it answers the remaining
#   requests.
# - To upgrade, change the image: the pods are replaced one after the other.
# - Pods move with their volume. To replace a lost volume, see "A damaged replica" in
#   docs/operations/recovery.md.
# - Each container sees only the key of its own replica (subPathExpr), so new files do not appear in
#   a running container. After a change of callsign-peers, restart the pods one after the other:
#   kubectl rollout restart statefulset callsign. After a change of callsign-http, reload the files:
#   kubectl exec POD -- sh -c 'kill -HUP 1'.
# - kubelet does not check the certificate of the probes, and they need no token.
#   Prometheus needs metrics.token.
apiVersion: v1
kind: Service
metadata:
  name: callsign
  labels: {app.kubernetes.io/name: callsign}
spec:
  selector: {app.kubernetes.io/name: callsign}
  ports:
    - {name: http, port: 8101, targetPort: http, appProtocol: https}
---
apiVersion: v1
kind: Service
metadata:
  name: callsign-peers
  labels: {app.kubernetes.io/name: callsign}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: callsign}
  ports:
    - {name: peer, port: 7101, targetPort: peer, appProtocol: tls}
    - {name: http, port: 8101, targetPort: http, appProtocol: https}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: callsign
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: callsign}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: callsign
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: callsign}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: http}]
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: callsign}
      ports: [{port: peer}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: callsign
  labels: {app.kubernetes.io/name: callsign}
spec:
  serviceName: callsign-peers
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: callsign}
  template:
    metadata:
      labels: {app.kubernetes.io/name: callsign}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8101"
        prometheus.io/scheme: https
        prometheus.io/path: /metrics
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 55
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels: {app.kubernetes.io/name: callsign}
              topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: callsign}
      containers:
        - name: callsignd
          image: callsign:latest
          imagePullPolicy: IfNotPresent
          # The id is the pod's ordinal and one: callsign-0 is replica 1. [::] accepts
          # IPv6 and IPv4, whichever the pod has.
          command:
            - /bin/sh
            - -c
            - >-
              exec callsignd
              --id $((${POD_NAME##*-} + 1))
              --data-dir /var/lib/callsignd/data
              --peer [::]:7101
              --http [::]:8101
              --peer-cert /etc/callsignd/peer/replica.crt
              --peer-key /etc/callsignd/peer/replica.key
              --peer-ca /etc/callsignd/peer/ca.crt
              --http-cert /etc/callsignd/http/http.crt
              --http-key /etc/callsignd/http/http.key
              --tokens /etc/callsignd/http/tokens
              --names-max-mib 512
              --initial-cluster 1=callsign-0.callsign-peers:7101,2=callsign-1.callsign-peers:7101,3=callsign-2.callsign-peers:7101
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: CALLSIGN_HOLDER_HOST
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            - {name: CALLSIGN_CONFIRM_BOOTSTRAP, value: "yes"}
          ports:
            - {name: peer, containerPort: 7101}
            - {name: http, containerPort: 8101}
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 2
            # It reads all names first, which takes as long as the disk needs.
            failureThreshold: 450
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 1
            timeoutSeconds: 1
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - /bin/sh
                  - -c
                  - |
                    ask() {
                      callsign "$@" --timeout 4 --endpoint https://localhost:8101 \
                        --ca /etc/callsignd/http/ca.crt --token-file /etc/callsignd/http/pods.token
                    }
                    me=$((${POD_NAME##*-} + 1))
                    ask member list | {
                      leader= next=
                      while read -r id role leads connected rest; do
                        [ "$leads" != yes ] || leader=$id
                        [ "$role $connected" != "voter yes" ] || next=$id
                      done
                      [ "$leader" != "$me" ] || [ -z "$next" ] || ask member lead "$next"
                    }
                    sleep 3
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            # Enough for the quotas of names and values, also during a restore: see "Memory" in
            # docs/operations/sizing.md.
            limits: {memory: 6Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/callsignd}
            - {name: peer, mountPath: /etc/callsignd/peer, subPathExpr: $(POD_NAME), readOnly: true}
            - {name: http, mountPath: /etc/callsignd/http, readOnly: true}
      volumes:
        - name: peer
          secret:
            secretName: callsign-peers
            defaultMode: 0440
            items:
              - {key: ca.crt, path: callsign-0/ca.crt}
              - {key: replica-1.crt, path: callsign-0/replica.crt}
              - {key: replica-1.key, path: callsign-0/replica.key}
              - {key: ca.crt, path: callsign-1/ca.crt}
              - {key: replica-2.crt, path: callsign-1/replica.crt}
              - {key: replica-2.key, path: callsign-1/replica.key}
              - {key: ca.crt, path: callsign-2/ca.crt}
              - {key: replica-3.crt, path: callsign-2/replica.crt}
              - {key: replica-3.key, path: callsign-2/replica.key}
        - name: http
          secret: {secretName: callsign-http, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
