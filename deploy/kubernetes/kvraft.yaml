# Three nodes. Create the secret first:
#   (umask 077; openssl rand -hex 32 >secret)
#   kubectl create secret generic kvraft --from-file=secret --from-file=previous-secret=secret

# A change here restarts nothing. Pods read it when they start, so the cluster can grow without a rollout.
apiVersion: v1
kind: ConfigMap
metadata:
  name: kvraft
data:
  KVRAFT_NODES: 0=kvraft-0.kvraft:7001,1=kvraft-1.kvraft:7001,2=kvraft-2.kvraft:7001
  # Set this to "true" once the cluster runs, so that new pods wait to be added.
  KVRAFT_JOIN: "false"
  # A pod whose volume is damaged or lost gets a fresh copy from the others.
  KVRAFT_REPLACE_LOST_DATA: "true"
---
# The headless Service gives each pod its name.
apiVersion: v1
kind: Service
metadata:
  name: kvraft
spec:
  clusterIP: None
  # A pod is ready only after an election, which needs the names.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kvraft
  ports:
    - { name: kvraft, port: 7001, targetPort: kvraft }
    - { name: http, port: 8001, targetPort: http }
---
# Clients connect here, and reach a pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: kvraft-client
spec:
  selector:
    app.kubernetes.io/name: kvraft
  ports:
    - { name: kvraft, port: 7001, targetPort: kvraft }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvraft
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvraft
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvraft
spec:
  serviceName: kvraft
  replicas: 3
  # The first pod cannot become ready alone, so all must start together. A rollout then goes on although a lower pod is down,
  # so run "kvraft status --can-stop ID" for each pod before you change the template. See docs/operate/deploy.md.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: kvraft
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvraft
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8001"
    spec:
      automountServiceAccountToken: false
      # Otherwise a Service such as kvraft-http would replace the image's KVRAFT_HTTP_PORT.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a tainted machine, such as the control plane's, counts as an empty one, and keeps a pod pending.
          nodeTaintsPolicy: Honor
          # With three workers or more, set this, so that two pods never share one, not even after a drain.
          # minDomains: 3
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: kvraft
      containers:
        - name: kvraft
          # Build this image from ../docker/Dockerfile, and push it to your registry.
          image: registry.example.com/kvraft:0.16.0
          args: [serve]
          envFrom:
            - configMapRef: { name: kvraft }
          env:
            # The pod's name is its host name: kvraft-2 is node 2.
            - name: KVRAFT_MYID
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - { name: KVRAFT_SECRET_FILE, value: /etc/kvraft/secret }
            - { name: KVRAFT_PREVIOUS_SECRET_FILE, value: /etc/kvraft/previous-secret }
            # The store's objects may take a third of the heap. Its pages and buffers need the rest of the memory limit.
            - { name: NODE_OPTIONS, value: --max-old-space-size=1024 }
          ports:
            - { name: kvraft, containerPort: 7001 }
            - { name: http, containerPort: 8001 }
          # A node listens only after it has read its data.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            failureThreshold: 300
          # This probe passes without a leader, because restarts would not bring a majority back.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          # There is no CPU limit, because throttling delays heartbeats and causes elections.
          resources:
            requests: { cpu: 500m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/kvraft }
            - { name: secret, mountPath: /etc/kvraft, readOnly: true }
      volumes:
        - name: secret
          # The mode is 0440.
          secret: { secretName: kvraft, defaultMode: 288 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
