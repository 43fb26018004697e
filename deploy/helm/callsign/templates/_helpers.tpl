{{/* The prefix of all names. Its limit leaves room for the suffixes of a CronJob. */}}
{{- define "callsign.name" -}}
{{- $name := .Release.Name }}
{{- if not (contains "callsign" $name) }}{{ $name = printf "%s-callsign" $name }}{{ end }}
{{- if gt (len $name) 45 }}{{ fail (printf "the name %s must have at most 45 characters" $name) }}{{ end }}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" $name) }}
{{- fail (printf "the name %s must begin with a letter and have no dot, because Services get it" $name) }}
{{- end }}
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

{{/* Takes a list of the root and a component. With --reuse-values, newer values are missing. */}}
{{- define "callsign.podMetadata" -}}
{{- $values := (first .).Values }}
{{- $labels := include "callsign.selector" . | fromYaml }}
{{- $annotations := dict }}
{{- if eq (last .) "replica" }}
{{- $labels = merge $labels ($values.podLabels | default dict) }}
{{- $container := dict "kubectl.kubernetes.io/default-container" "callsignd" }}
{{- $annotations = merge $annotations ($values.podAnnotations | default dict) $container }}
{{- end -}}
labels: {{ merge $labels (($values.allPods).labels | default dict) | toJson }}
annotations: {{ merge $annotations (($values.allPods).annotations | default dict) | toJson }}
{{- end }}

{{/* Takes the value `restore` or `startOver`. Empty if there is no request. */}}
{{- define "callsign.requestId" -}}
{{ .id | default .clusterId | default "" }}
{{- end }}

{{- define "callsign.restoreFile" -}}
{{ printf "/backups/%s" .Values.restore.file | clean }}
{{- end }}

{{/* Pods that are to go must serve until their members are removed. */}}
{{- define "callsign.stopWait" -}}
{{ max .Values.stopWaitSeconds (ternary 60 0 (gt (int .Values.replicas) 3)) }}
{{- end }}

{{/* The arguments of `callsignd pod` that are the same for all pods. */}}
{{- define "callsign.arguments" -}}
{{- $name := include "callsign.name" . }}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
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
- --stop-wait-s={{ include "callsign.stopWait" . }}
{{- range $option, $value := .Values.options }}
- {{ printf "--%s=%s" $option (include "callsign.scalar" $value) | quote }}
{{- end }}
{{- end }}
