# A daily backup of the cluster in kvraft.yaml, to a volume of its own.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: kvraft-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    # It must hold one backup more than --keep says.
    requests: { storage: 20Gi }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kvraft-backup
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            # With the nodes' label, the Services would send clients to this pod.
            app.kubernetes.io/name: kvraft-backup
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            fsGroup: 1000
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: registry.example.com/kvraft:0.16.0
              # The command removes old backups only after the new one is complete and on disk.
              args: [backup, /backups, --keep, "14", --timeout, 60s]
              env:
                - { name: KVRAFT_NODES, value: "kvraft-client:7001" }
                - { name: KVRAFT_SECRET_FILE, value: /etc/kvraft/secret }
              resources:
                requests: { cpu: 100m, memory: 256Mi }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: secret, mountPath: /etc/kvraft, readOnly: true }
                - { name: tmp, mountPath: /tmp }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: kvraft-backups }
            - name: secret
              # The mode is 0440.
              secret: { secretName: kvraft, defaultMode: 288 }
            - name: tmp
              emptyDir: {}
