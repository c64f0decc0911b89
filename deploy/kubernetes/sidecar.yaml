# An application with Sluice as its native sidecar, which joins the core of core.yaml.
# Replace both images. Needs Kubernetes 1.29. See docs/install.md.
#
#   kubectl create secret generic app-sluice \
#     --from-literal=token="$(sluice edge token -c core/sluice.yaml --uses 100 --expires 8760h)"
#   kubectl apply -f sidecar.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: app-sluice
data:
  # Running pods reload this file when it changes.
  sluice.yaml: |
    roles: [sidecar]
    data: /var/lib/sluice
    log:
      level: info
    admin:
      listen: 0.0.0.0:9880
    sidecar:
      # No edge_id: a pod with a new volume must join under a new one.
      drain_on_stop: 25s
      # Less than the volume, which also holds queues and indexes.
      store: {max_bytes: 8GiB}
      # Lets the core inspect and configure the sidecar.
      remote: manage
      # Only this pod can send.
      inputs:
        rocketmq: {listen: 127.0.0.1:9800}
        http: {listen: 127.0.0.1:9801}
      upstreams:
        core:
          # Has the address of the core. The pod uses it once, and keeps its certificate on its volume.
          token: ${JOIN_TOKEN}
---
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: app}
  ports:
    - {name: sluice-admin, port: 9880}
---
# Not a Deployment: each pod needs its own volume, and its successor must get the same one.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: app
  replicas: 1
  selector:
    matchLabels: {app.kubernetes.io/name: app}
  template:
    metadata:
      labels: {app.kubernetes.io/name: app}
    spec:
      # 25 s for the application, then drain_on_stop and 10 s for Sluice's stop.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # The default would make every file group-writable at each start, including the users' secret keys.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: sluice
          image: sluice:VERSION
          # Starts before the application, and gets SIGTERM after it has exited.
          restartPolicy: Always
          # With --last-good, a pod also starts while the ConfigMap is invalid.
          args: [run, --last-good, /var/lib/sluice/last-good.json]
          env:
            - name: JOIN_TOKEN
              valueFrom: {secretKeyRef: {name: app-sluice, key: token}}
          ports:
            - {name: sluice-admin, containerPort: 9880}
          # Holds the application back until its messages are accepted.
          startupProbe:
            httpGet: {path: /readyz, port: sluice-admin}
            periodSeconds: 1
            timeoutSeconds: 10
            failureThreshold: 600
          livenessProbe:
            httpGet: {path: /healthz, port: sluice-admin}
            timeoutSeconds: 10
            failureThreshold: 6
          # A full spool takes the whole pod out of its Services. An unreachable upstream does not.
          readinessProbe:
            httpGet: {path: /readyz, port: sluice-admin}
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # No subPath: such a mount never receives updates.
            - {name: sluice-config, mountPath: /etc/sluice, readOnly: true}
            - {name: sluice-data, mountPath: /var/lib/sluice}
      containers:
        - name: app
          image: your-application:VERSION
          env:
            - {name: NAMESRV_ADDR, value: "127.0.0.1:9800"}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
      volumes:
        - name: sluice-config
          configMap: {name: app-sluice}
  volumeClaimTemplates:
    - metadata:
        name: sluice-data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
