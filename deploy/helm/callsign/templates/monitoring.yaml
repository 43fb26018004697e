{{- $name := include "callsign.name" . }}
{{- $job := printf "%s/%s" .Release.Namespace $name }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "monitoring") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "callsign.selector" (list . "peers") | nindent 6 }}
  endpoints:
    - port: http
      scheme: https
      interval: {{ .Values.monitoring.interval }}
      authorization:
        credentials: {name: {{ $name }}-metrics, key: token}
      tlsConfig:
        serverName: {{ $name }}
        ca:
          secret: {name: {{ $name }}-metrics, key: ca.crt}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job }}}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if .Values.monitoring.rules }}
{{- $rules := .Files.Get "files/callsign.rules.yaml" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "monitoring") | nindent 2 }}
    {{- with .Values.monitoring.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $rules | replace "job=\"callsign\"" (printf "job=%q" $job) | fromYaml | toYaml | nindent 2 }}
{{- end }}
