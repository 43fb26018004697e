{{- define "callsign.bindingPod" -}}
metadata: {{- include "callsign.podMetadata" (list . "bind") | nindent 2 }}
spec:
  {{- include "callsign.pod" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: bind
      {{- include "callsign.helper" . | nindent 6 }}
      command: [test, -w, /backups]
      volumeMounts:
        - {name: backups, mountPath: /backups}
  volumes:
    - name: backups
      persistentVolumeClaim: {claimName: {{ include "callsign.backupClaim" . }}}
{{- end }}

{{- if .Values.backup.enabled }}
{{- $name := include "callsign.name" . }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- include "callsign.metadata" (list . "backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600
      template:
        metadata: {{- include "callsign.podMetadata" (list . "backup") | nindent 10 }}
        spec:
          {{- include "callsign.pod" . | nindent 10 }}
          automountServiceAccountToken: false
          # Frees the volume between attempts, for a restore on another node.
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "callsign.helper" . | nindent 14 }}
              command: [callsign, snapshot, save, /backups, --keep={{ .Values.backup.keep }}, --timeout=120]
              env: {{- include "callsign.jobVariables" . | nindent 16 }}
              volumeMounts:
                - {name: credentials, mountPath: /etc/callsign, readOnly: true}
                - {name: backups, mountPath: /backups}
          volumes:
            - name: credentials
              secret: {secretName: {{ $name }}-backup, defaultMode: 0440}
            - name: backups
              persistentVolumeClaim: {claimName: {{ include "callsign.backupClaim" . }}}
{{- if not .Values.backup.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backup
  {{- include "callsign.metadata" (list . "backup") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.size }}}
---
# Most storage classes bind a claim at its first use, and `helm --wait` waits for that. The pod of a
# Job cannot be changed, so the name depends on it.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-bind-{{ include "callsign.bindingPod" . | sha256sum | trunc 8 }}
  {{- include "callsign.metadata" (list . "backup") | nindent 2 }}
spec:
  template: {{- include "callsign.bindingPod" . | nindent 4 }}
{{- end }}
{{- end }}
