# A core of three pods with automatic fail-over. Each runs a name server, a broker, a controller and a gateway.
# Replace the image. Needs Kubernetes 1.31 and three nodes. See docs/install.md.
#
#   sluice init --address sluice-gateway:9443 -c core/sluice.yaml
#   kubectl create secret generic sluice-core --from-file=core/authority.pem --from-file=core/admin.secret \
#     --from-literal=peer.key="$(openssl rand -hex 32)"
#   kubectl apply -f core.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: sluice-core
data:
  sluice.yaml: |
    cluster:
      members: [sluice-core-1.sluice-core, sluice-core-2.sluice-core, sluice-core-3.sluice-core]
      self: ${POD_NAME}
    data: /var/lib/sluice
    log:
      level: info
    admin:
      listen: 0.0.0.0:9880
    gateway:
      listen: 0.0.0.0:9443
      authority: /etc/sluice-secret/authority.pem
    access:
      authentication: true
      authorization: true
      admin: {user: admin, password_file: /etc/sluice-secret/admin.secret}
      peer_secret_file: /etc/sluice-secret/peer.key
    # Other pods must use TLS. The certificates come from the authority.
    namesrv:
      tls: {required: true}
    broker:
      tls: {required: true}
      # Message IDs hold an IP address, so a name would only be resolved at the start. The brackets are for IPv6.
      advertise: "[${POD_IP}]:10911"
      # Less than the volume, which also holds queues and indexes.
      store: {max_bytes: 40GiB}
---
apiVersion: v1
kind: Service
metadata:
  name: sluice-core
spec:
  clusterIP: None
  # The pods must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: sluice-core}
  ports:
    - {name: namesrv, port: 9876}
    - {name: broker, port: 10911}
    - {name: admin, port: 9880}
---
# The one address that edges need. It leads to any pod that is ready.
apiVersion: v1
kind: Service
metadata:
  name: sluice-gateway
spec:
  # ClusterIP is enough if all edges are in this cluster. A load balancer must pass TCP through, because the gateway
  # checks the edges' certificates.
  type: LoadBalancer
  # Lets the list of edges show their addresses instead of the nodes'. Remove it with ClusterIP.
  externalTrafficPolicy: Local
  selector: {app.kubernetes.io/name: sluice-core}
  ports:
    - {name: gateway, port: 9443}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: sluice-core
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: sluice-core}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: sluice-core
spec:
  serviceName: sluice-core
  replicas: 3
  # The ordinal is the replica's ID, and 0 is reserved for the elected master.
  ordinals: {start: 1}
  # A single pod never becomes ready. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: sluice-core}
  template:
    metadata:
      labels: {app.kubernetes.io/name: sluice-core}
    spec:
      terminationGracePeriodSeconds: 30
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
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: sluice-core}
      containers:
        - name: sluice
          image: sluice:VERSION
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: gateway, containerPort: 9443}
            - {name: namesrv, containerPort: 9876}
            - {name: controller-peer, containerPort: 9879}
            - {name: admin, containerPort: 9880}
            - {name: broker, containerPort: 10911}
            - {name: replication, containerPort: 10912}
          # Also passes during recovery and before the first election, so there is no startup probe.
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 10
            failureThreshold: 6
          # Passes on the master and on slaves that are in sync. Updates and evictions wait for it.
          readinessProbe:
            httpGet: {path: "/readyz?replica", port: admin}
            periodSeconds: 5
            timeoutSeconds: 10
          resources:
            requests: {cpu: 500m, memory: 512Mi}
            # Includes the page cache, from which consumers read.
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/sluice, readOnly: true}
            - {name: secret, mountPath: /etc/sluice-secret, readOnly: true}
            - {name: data, mountPath: /var/lib/sluice}
      volumes:
        - name: config
          configMap: {name: sluice-core}
        - name: secret
          # Owned by root and fsGroup.
          secret: {secretName: sluice-core, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 50Gi}
