{{/* The prefix of all names. Its limit leaves room for the suffixes of a CronJob. */}}
{{- define "callsign.name" -}}
{{- $name := .Release.Name }}
{{- if not (contains "callsign" $name) }}{{ $name = printf "%s-callsign" $name }}{{ end }}
{{- if gt (len $name) 45 }}{{ fail (printf "the name %s must have at most 45 characters" $name) }}{{ end }}
{{- $name }}
{{- end }}

{{/* This and the next template take a list of the root and a component. */}}
{{- define "callsign.selector" -}}
app.kubernetes.io/part-of: callsign
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "callsign.metadata" -}}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "callsign.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{/* The host name of a replica, with {} for its ordinal. */}}
{{- define "callsign.hosts" -}}
{{ include "callsign.name" . }}-{}.{{ include "callsign.name" . }}-peers.{{ .Release.Namespace }}.svc
{{- end }}

{{/*
The Service works while DNS has old addresses of pods, and the pods work while the Service leads to
a dead node. The list does not depend on the number of replicas, so scaling restarts nothing.
*/}}
{{- define "callsign.endpoints" -}}
https://{{ include "callsign.name" . }}.{{ .Release.Namespace }}.svc:8101
{{- range until 3 }},https://{{ include "callsign.hosts" $ | replace "{}" (toString .) }}:8101{{ end }}
{{- end }}

{{- define "callsign.backupClaim" -}}
{{ .Values.backup.existingClaim | default (printf "%s-backup" (include "callsign.name" .)) }}
{{- end }}

{{/* Helm reads numbers as floats, and would print large ones with an exponent. */}}
{{- define "callsign.scalar" -}}
{{ if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* What all pods have. Service links would add variables that begin with CALLSIGN_. */}}
{{- define "callsign.pod" -}}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "callsign.container" -}}
image: "{{ .Values.image.repository }}:{{ include "callsign.scalar" (.Values.image.tag | default .Chart.AppVersion) }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "callsign.helper" -}}
{{ include "callsign.container" . }}
resources: {{- toYaml .Values.helperResources | nindent 2 }}
{{- end }}

{{/* For a Job that has its credentials in /etc/callsign. */}}
{{- define "callsign.jobVariables" -}}
- {name: CALLSIGN_ENDPOINTS, value: {{ include "callsign.endpoints" . | quote }}}
- {name: CALLSIGN_CA, value: /etc/callsign/ca.crt}
- {name: CALLSIGN_TOKEN_FILE, value: /etc/callsign/token}
{{- end }}

{{- define "callsign.adminVolume" -}}
- name: credentials
  secret:
    secretName: {{ include "callsign.name" . }}-replicas
    defaultMode: 0440
    items: [{key: ca.crt, path: ca.crt}, {key: admin.token, path: token}]
{{- end }}

{{/* Takes a list of the events and the weight. */}}
{{- define "callsign.hook" -}}
annotations:
  helm.sh/hook: {{ first . }}
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}
