{{- if .Values.example.enabled }}
{{- $name := include "callsign.name" . -}}
# An application of which one pod works at a time. The other one waits for the lock "example".
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-example
  {{- include "callsign.metadata" (list . "example") | nindent 2 }}
spec:
  replicas: 2
  selector:
    matchLabels: {{- include "callsign.selector" (list . "example") | nindent 6 }}
  template:
    metadata: {{- include "callsign.podMetadata" (list . "example") | nindent 6 }}
    spec:
      {{- include "callsign.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: example
          {{- include "callsign.helper" . | nindent 10 }}
          command: [callsign, run, example, --, sleep, infinity]
          env:
            - name: CALLSIGN_ENDPOINTS
              valueFrom:
                secretKeyRef: {name: {{ $name }}-client, key: endpoints}
            - {name: CALLSIGN_CA, value: /etc/callsign/ca.crt}
            - {name: CALLSIGN_TOKEN_FILE, value: /etc/callsign/token}
            - name: CALLSIGN_HOLDER_HOST
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
          volumeMounts:
            - {name: callsign, mountPath: /etc/callsign, readOnly: true}
      volumes:
        - name: callsign
          secret: {secretName: {{ $name }}-client, defaultMode: 0440}
{{- end }}
