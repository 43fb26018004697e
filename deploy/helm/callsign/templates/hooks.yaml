{{- /*
A StatefulSet does not replace pods that have never been ready. So a missing image or a wrong option
must not reach it.
*/}}
{{- define "callsign.checkPod" -}}
metadata: {{- include "callsign.podMetadata" (list . "check") | nindent 2 }}
spec:
  {{- include "callsign.pod" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: check
      {{- include "callsign.helper" . | nindent 6 }}
      command: [callsignd, pod, --name, check-0, --instance, check]
      args:
        {{- include "callsign.arguments" . | nindent 8 }}
        - --check-config
{{- end }}

{{- /* The ConfigMap has the request. This pod only brings the file, and lets Helm wait for it. */}}
{{- define "callsign.restorePod" -}}
{{- $name := include "callsign.name" . -}}
metadata: {{- include "callsign.podMetadata" (list . "restore") | nindent 2 }}
spec:
  {{- include "callsign.pod" . | nindent 2 }}
  serviceAccountName: {{ $name }}-secrets
  restartPolicy: Never
  containers:
    - name: restore
      {{- include "callsign.helper" . | nindent 6 }}
      command: [callsign, kubernetes, restore, --with-config-map, --timeout=600]
      args:
        {{- with .Values.restore.above }}
        - --above={{ . }}
        {{- end }}
        - --
        - {{ $name }}
        - {{ include "callsign.restoreFile" . | quote }}
        - {{ include "callsign.requestId" .Values.restore | quote }}
      env: {{- include "callsign.jobVariables" . | nindent 8 }}
      volumeMounts:
        - {name: credentials, mountPath: /etc/callsign, readOnly: true}
        - {name: backups, mountPath: /backups, readOnly: true}
  volumes:
    - name: credentials
      secret:
        secretName: {{ $name }}-replicas
        defaultMode: 0440
        items: [{key: ca.crt, path: ca.crt}, {key: admin.token, path: token}]
    - name: backups
      persistentVolumeClaim: {claimName: {{ include "callsign.backupClaim" . }}}
{{- end }}

{{- /* To kubectl, a hook is a plain Job, whose pod cannot be changed. So the name depends on that. */}}
{{- define "callsign.hook" -}}
{{- $pod := include (printf "callsign.%sPod" .component) .root -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "callsign.name" .root }}-{{ .component }}-{{ sha256sum $pod | trunc 8 }}
  {{- include "callsign.metadata" (list .root .component) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  # A wrong option and a request that has ended stay so.
  podFailurePolicy:
    rules:
      - {action: FailJob, onExitCodes: {operator: In, values: [2, 3]}}
  activeDeadlineSeconds: 1800
  ttlSecondsAfterFinished: 86400
  template: {{- $pod | nindent 4 }}
{{- end }}
---
{{ include "callsign.hook" (dict "root" . "component" "check" "events" "pre-install,pre-upgrade") }}
{{- if include "callsign.requestId" .Values.restore }}
{{- if not (or .Values.backup.enabled .Values.backup.existingClaim) }}
{{- fail "a restore needs backup.enabled or backup.existingClaim" }}
{{- end }}
---
{{ include "callsign.hook" (dict "root" . "component" "restore" "events" "post-install,post-upgrade") }}
{{- end }}
