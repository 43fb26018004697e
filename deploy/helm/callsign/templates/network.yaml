{{- $name := include "callsign.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "api") | nindent 2 }}
spec:
  selector: {{- include "callsign.selector" (list . "replica") | nindent 4 }}
  ports:
    - {name: http, port: 8101, targetPort: http, appProtocol: https}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-peers
  {{- include "callsign.metadata" (list . "peers") | nindent 2 }}
spec:
  clusterIP: None
  # Replicas need each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "callsign.selector" (list . "replica") | nindent 4 }}
  ports:
    - {name: peer, port: 7101, targetPort: peer, appProtocol: tls}
    - {name: http, port: 8101, targetPort: http, appProtocol: https}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  {{- include "callsign.metadata" (list . "replica") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "callsign.selector" (list . "replica") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: http}]
    - ports: [{port: peer}]
      from:
        - podSelector:
            matchLabels: {{- include "callsign.selector" (list . "replica") | nindent 14 }}
{{- end }}
