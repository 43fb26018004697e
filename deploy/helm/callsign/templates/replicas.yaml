{{- $name := include "callsign.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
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
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: callsignd
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "callsign.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-secrets
      # Only the container "secrets" gets the token of the account.
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 30 }}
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
          command:
            - callsignd
            - pod
            - --name
            - $(POD_NAME)
            - --instance
            - $(POD_UID)
            - --hosts
            - {{ include "callsign.hosts" . | quote }}
            - --shared
            - /etc/callsignd/shared
            - --
            - --data-dir=/var/lib/callsignd
            - --peer=[::]:7101
            - --http=[::]:8101
            - --http-name=localhost,{{ $name }},{{ $service }},{{ $service }}.svc,{{ $service }}.svc.{{ .Values.clusterDomain }}
            {{- range .Values.httpNames }}
            - {{ printf "--http-name=%s" . | quote }}
            {{- end }}
            - --stop-wait-s={{ .Values.stopWaitSeconds }}
            {{- range $option, $value := .Values.options }}
            - {{ printf "--%s=%s" $option (include "callsign.scalar" $value) | quote }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_UID
              valueFrom:
                fieldRef: {fieldPath: metadata.uid}
            # For `kubectl exec POD -- callsign ...`.
            - {name: CALLSIGN_ENDPOINTS, value: "https://localhost:8101"}
            - {name: CALLSIGN_CA, value: /var/lib/callsignd/data/ca.crt}
            - {name: CALLSIGN_TOKEN_FILE, value: /etc/callsignd/shared/admin.token}
          ports:
            - {name: peer, containerPort: 7101}
            - {name: http, containerPort: 8101}
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 3
            # A pod does not listen while it waits for a cluster, or for the operator.
            failureThreshold: 43200
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 3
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
            - --token-file=/etc/callsignd/shared/admin.token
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
                  items: [{key: vault, path: vault}, {key: admin.token, path: admin.token}]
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
