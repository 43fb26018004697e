# Saves and verifies a backup of the cluster of callsign.yaml every day, and keeps the newest 14.
# First create a token that can do nothing else:
#
#   kubectl exec callsign-0 -- callsign token create nightly backup --endpoint https://localhost:8101 \
#     --ca /etc/callsignd/http/ca.crt --token-file /etc/callsignd/http/pods.token > secrets/backup.token
#   kubectl create secret generic callsign-backup --from-file=secrets/ca.crt --from-file=secrets/backup.token
#   kubectl apply -f "$deploy"/kubernetes/backup.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: callsign-backup
  labels: {app.kubernetes.io/name: callsign-backup}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 16Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: callsign-backup
  labels: {app.kubernetes.io/name: callsign-backup}
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      activeDeadlineSeconds: 3600
      template:
        metadata:
          # Not the label of the replicas, or their Service would send requests here.
          labels: {app.kubernetes.io/name: callsign-backup}
        spec:
          restartPolicy: OnFailure
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: callsign:latest
              imagePullPolicy: IfNotPresent
              command: [callsign, snapshot, save, /backups, --keep, "14", --timeout, "60"]
              env:
                - {name: CALLSIGN_ENDPOINTS, value: "https://callsign:8101"}
                - {name: CALLSIGN_CA, value: /secret/ca.crt}
                - {name: CALLSIGN_TOKEN_FILE, value: /secret/backup.token}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: secret, mountPath: /secret, readOnly: true}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: callsign-backup}
            - name: secret
              secret: {secretName: callsign-backup, defaultMode: 0440}
