{{- $name := include "callsign.name" . }}
{{- /* The hooks that run before the other objects exist need an account that is itself a hook. */}}
{{- range $account := list "secrets" "hooks" }}
{{- $metadata := include "callsign.metadata" (list $ $account) }}
{{- if eq $account "hooks" }}
{{- $hook := include "callsign.hook" (list "pre-install,pre-upgrade,pre-rollback" -1) }}
{{- $metadata = printf "%s\n%s" $metadata $hook }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-{{ $account }}
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-{{ $account }}
  {{- $metadata | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $name }}-replicas, {{ $name }}-client, {{ $name }}-metrics, {{ $name }}-backup]
    verbs: [get, create, patch]
  {{- if eq $account "hooks" }}
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [{{ $name }}]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-{{ $account }}
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-{{ $account }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-{{ $account }}, namespace: {{ $.Release.Namespace | quote }}}
{{- end }}
