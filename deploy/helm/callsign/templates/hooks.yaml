{{- $name := include "callsign.name" . }}
{{- if or .Release.IsInstall .Values.restore.id .Values.startOver.id }}
---
# Stores new credentials unless there are some, and gives the permission to bootstrap.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-prepare
  {{- include "callsign.metadata" (list . "prepare") | nindent 2 }}
  {{- include "callsign.hook" (list "pre-install,pre-upgrade" 0) | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 900
  template:
    metadata:
      labels: {{- include "callsign.selector" (list . "prepare") | nindent 8 }}
    spec:
      {{- include "callsign.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-hooks
      restartPolicy: Never
      {{- if .Release.IsInstall }}
      initContainers:
        - name: credentials
          {{- include "callsign.helper" . | nindent 10 }}
          command: [callsignd, pod-secret, /credentials/new]
          volumeMounts:
            - {name: credentials, mountPath: /credentials}
      {{- end }}
      containers:
        - name: prepare
          {{- include "callsign.helper" . | nindent 10 }}
          command: [callsign, kubernetes, prepare]
          args:
            - {{ $name }}
            - {{ ternary "/credentials/new" "-" .Release.IsInstall | quote }}
            {{- with .Values.startOver.id }}
            - new={{ . }}
            {{- end }}
            {{- with .Values.restore.id }}
            - restore={{ . }}
            {{- end }}
          volumeMounts:
            - {name: credentials, mountPath: /credentials, readOnly: true}
      volumes:
        - name: credentials
          emptyDir: {medium: Memory}
{{- end }}
---
# Removes the members whose pods are about to be deleted.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-shrink
  {{- include "callsign.metadata" (list . "shrink") | nindent 2 }}
  {{- include "callsign.hook" (list "pre-upgrade,pre-rollback" 1) | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 300
  template:
    metadata:
      labels: {{- include "callsign.selector" (list . "shrink") | nindent 8 }}
    spec:
      {{- include "callsign.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-hooks
      restartPolicy: Never
      containers:
        - name: shrink
          {{- include "callsign.helper" . | nindent 10 }}
          command: [callsign, kubernetes, shrink, {{ $name }}, {{ quote .Values.replicas }}, --timeout=30]
          env: {{- include "callsign.jobVariables" . | nindent 12 }}
          volumeMounts:
            - {name: credentials, mountPath: /etc/callsign, readOnly: true}
      volumes: {{- include "callsign.adminVolume" . | nindent 8 }}
{{- if .Values.restore.id }}
{{- if not (or .Values.backup.enabled .Values.backup.existingClaim) }}
{{- fail "restore.id needs backup.enabled or backup.existingClaim" }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  {{- include "callsign.metadata" (list . "restore") | nindent 2 }}
  {{- include "callsign.hook" (list "post-install,post-upgrade" 0) | nindent 2 }}
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 1800
  template:
    metadata:
      labels: {{- include "callsign.selector" (list . "restore") | nindent 8 }}
    spec:
      {{- include "callsign.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-secrets
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "callsign.helper" . | nindent 10 }}
          command: [callsign, kubernetes, restore, --timeout=600]
          args:
            {{- with .Values.restore.above }}
            - --above={{ . }}
            {{- end }}
            - --
            - {{ $name }}
            - {{ printf "/backups/%s" .Values.restore.file | clean | quote }}
            - {{ quote .Values.restore.id }}
          env: {{- include "callsign.jobVariables" . | nindent 12 }}
          volumeMounts:
            - {name: credentials, mountPath: /etc/callsign, readOnly: true}
            - {name: backups, mountPath: /backups, readOnly: true}
      volumes:
        {{- include "callsign.adminVolume" . | nindent 8 }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ include "callsign.backupClaim" . }}}
{{- end }}
