{{- $name := include "callsign.name" . }}
{{- $selector := include "callsign.selector" (list . "replica") }}
{{- $recover := "" }}
{{- $survivor := toString .Values.recover.survivor }}
{{- if or .Values.recover.clusterId $survivor }}
{{- $clusterId := required "recover.survivor needs recover.clusterId" .Values.recover.clusterId }}
{{- $recover = printf "%s %s" (required "recover.clusterId needs recover.survivor" $survivor) $clusterId }}
{{- if ge (int $survivor) (int .Values.replicas) }}{{ fail "recover.survivor must be less than replicas" }}{{ end }}
{{- end -}}
# Running pods follow these values, without a rollout.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "replica") | nindent 2 }}
data:
  replicas: {{ .Values.replicas | quote }}
  recover: {{ $recover | quote }}
  new: {{ include "callsign.requestId" .Values.startOver | quote }}
  new-cluster: {{ .Values.startOver.clusterId | default "" | quote }}
  restore: {{ include "callsign.requestId" .Values.restore | quote }}
  restore-cluster: {{ .Values.restore.clusterId | default "" | quote }}
  restore-file: {{ include "callsign.restoreFile" . | quote }}
  restore-above: {{ .Values.restore.above | default "" | quote }}
  # Argo CD would delete Secrets that have the labels of the release, but are not rendered.
  secret-patch: |
    {"metadata": {
      "labels": {{ include "callsign.selector" (list . "secrets") | fromYaml | toJson }},
      "annotations": {"argocd.argoproj.io/compare-options": "IgnoreExtraneous",
                      "argocd.argoproj.io/sync-options": "Prune=false,Delete=false"}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "replica") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "replica") | nindent 2 }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata: {{- include "callsign.podMetadata" (list . "replica") | nindent 6 }}
    spec:
      {{- include "callsign.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-secrets
      # Only the container "secrets" gets the token of the account.
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add (include "callsign.stopWait" .) 55 }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $selector | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- $selector | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
      containers:
        - name: callsignd
          {{- include "callsign.container" . | nindent 10 }}
          command: [callsignd, pod, --name, $(POD_NAME), --instance, $(POD_UID)]
          args: {{- include "callsign.arguments" . | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_UID
              valueFrom:
                fieldRef: {fieldPath: metadata.uid}
            - name: CALLSIGN_HOLDER_HOST
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            # For `kubectl exec POD -- callsign ...`.
            - {name: CALLSIGN_ENDPOINTS, value: "https://localhost:8101"}
            - {name: CALLSIGN_CA, value: /var/lib/callsignd/data/ca.crt}
            - {name: CALLSIGN_TOKEN_FILE, value: /var/lib/callsignd/admin.token}
          ports:
            - {name: peer, containerPort: 7101}
            - {name: http, containerPort: 8101}
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 3
            # A replica reads all its data before it listens.
            failureThreshold: 450
            terminationGracePeriodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 3
            terminationGracePeriodSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            # Serves until the Service sends no more connections.
            preStop:
              exec: {command: [sleep, "3"]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/callsignd}
            - {name: shared, mountPath: /etc/callsignd/shared, readOnly: true}
        - name: secrets
          {{- include "callsign.helper" . | nindent 10 }}
          command: [callsign, kubernetes, publish]
          args:
            - {{ $name }}
            - /var/lib/callsignd
            - {{ include "callsign.endpoints" . }}
            - --endpoint=https://localhost:8101
            - --with-config-map
          # The kernel discards a SIGTERM that arrives while the program is still being loaded.
          # The pod would then stay, without its replica, for the whole grace period.
          lifecycle:
            preStop:
              exec: {command: [sleep, "3"]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/callsignd}
            - {name: shared, mountPath: /etc/callsignd/shared, readOnly: true}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - name: shared
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: {{ $name }}}
              - secret:
                  name: {{ $name }}-replicas
                  optional: true
                  items:
                    - {key: vault, path: vault}
                    - {key: admin.token, path: admin.token}
                    - {key: requests, path: requests}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
              - downwardAPI:
                  items: [{path: namespace, fieldRef: {fieldPath: metadata.namespace}}]
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
