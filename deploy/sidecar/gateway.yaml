# An application that was written for Consul, with the gateway as a sidecar; see docs/consul.md.
# It needs Kubernetes 1.29 or later, and the Secret callsign-client of the Helm chart. Replace both
# images.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: application
spec:
  replicas: 2
  selector:
    matchLabels: {app: application}
  template:
    metadata:
      labels: {app: application}
    spec:
      securityContext: {fsGroup: 65532}
      initContainers:
        # It starts before the application and stops after it, so the application can release its
        # locks. It listens on loopback, which the HTTP and TCP probes of the kubelet cannot reach.
        - name: gateway
          restartPolicy: Always
          image: callsign
          command: [callsign, gateway]
          args: [--advertise, $(POD_IP), --services-file, /var/lib/callsign-gateway/services.jsonl]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: CALLSIGN_ENDPOINTS
              valueFrom: {secretKeyRef: {name: callsign-client, key: endpoints}}
            - {name: CALLSIGN_CA, value: /etc/callsign/ca.crt}
            - {name: CALLSIGN_TOKEN_FILE, value: /etc/callsign/token}
            - {name: XDG_CACHE_HOME, value: /var/lib/callsign-gateway/cache}
          startupProbe:
            exec: {command: [bash, -c, ": </dev/tcp/127.0.0.1/8500"]}
            periodSeconds: 1
            failureThreshold: 30
          # It has no readiness probe: an outage of callsign would take all pods out of service.
          livenessProbe:
            exec:
              command:
                - bash
                - -c
                - |
                  exec 3<>/dev/tcp/127.0.0.1/8500
                  printf 'GET /livez HTTP/1.0\r\n\r\n' >&3
                  read -r _ status _ <&3
                  [[ $status = 200 ]]
            timeoutSeconds: 5
          # It has no CPU limit, because a throttled gateway delays the renewal of sessions.
          resources:
            requests: {cpu: 50m, memory: 32Mi}
          securityContext:
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: callsign, mountPath: /etc/callsign, readOnly: true}
            - {name: services, mountPath: /var/lib/callsign-gateway}
      containers:
        - name: application
          image: application
          env:
            - {name: CONSUL_HTTP_ADDR, value: "127.0.0.1:8500"}
      volumes:
        - {name: callsign, secret: {secretName: callsign-client}}
        - {name: services, emptyDir: {}}
