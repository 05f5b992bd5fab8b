# A three-node cluster. Set `image` to the image in your registry, then create the admin secret and apply:
#
#     kubectl create secret generic kv-secrets --from-literal=admin=$(openssl rand -hex 32)
#     kubectl apply --filename packaging/container/kubernetes.yaml
#
# Applications connect to kv:7101 or http://kv:7301. For TLS and backups, use the Helm chart (docs/kubernetes.md).
# packaging/helm/render-manifest generates this file from that chart.
---
# Prevent the eviction of a second pod while one is unavailable.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: kv}
---
apiVersion: v1
kind: Service
metadata:
  name: kv
  labels: {app: kv}
spec:
  type: ClusterIP
  sessionAffinity: ClientIP
  # A worker can open a second connection long after its first, so use the longest timeout that Kubernetes allows.
  sessionAffinityConfig: {clientIP: {timeoutSeconds: 86400}}
  selector: {app: kv}
  ports:
    - {name: clients, port: 7101}
    - {name: http, port: 7301}
---
# Publish DNS names before the pods are ready, because they must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: kv-nodes
  labels: {app: kv}
spec:
  selector: {app: kv}
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - {name: clients, port: 7101}
    - {name: peers, port: 7201}
    - {name: metrics, port: 7301}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv
  labels: {app: kv}
  annotations: {invoke-kv/nodes: "3"}
spec:
  serviceName: kv-nodes
  replicas: 3
  # Bootstrap requires all pods to run.
  podManagementPolicy: Parallel
  # Some Kubernetes versions ignore this setting with the Parallel policy, so the preStop hook also paces a rollout.
  minReadySeconds: 10
  selector:
    matchLabels: {app: kv}
  template:
    metadata:
      labels:
        app: kv
      annotations:
        prometheus.io/port: "7301"
        prometheus.io/scrape: "true"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 660
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: kv}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: kv}
      containers:
        - name: node
          image: invoke-kv
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: INVOKE_KVD_NODE
              value: >-
                1 kv-0.kv-nodes:7101 kv-0.kv-nodes:7201,
                2 kv-1.kv-nodes:7101 kv-1.kv-nodes:7201,
                3 kv-2.kv-nodes:7101 kv-2.kv-nodes:7201
            # The node listens on IPv6 too if this address is of that family.
            - name: KV_POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - {name: INVOKE_KVD_AUTH, value: required}
            - {name: INVOKE_KVD_ADMIN_TOKEN_FILE, value: /etc/invoke-kv/secrets/admin}
            - {name: INVOKE_KVD_HTTP_PUBLIC_URL, value: "http://kv:7301"}
            - {name: INVOKE_KVD_INSECURE_LISTEN, value: "yes"}
            - {name: INVOKE_KVD_CLUSTER, value: "kv"}
            # Settings for the invoke-kv command inside the pod.
            - {name: INVOKE_KV_SERVER, value: "kv-0.kv-nodes:7101,kv-1.kv-nodes:7101,kv-2.kv-nodes:7101"}
            - {name: INVOKE_KV_USER, value: admin}
            - {name: INVOKE_KV_SECRET_FILE, value: /etc/invoke-kv/secrets/admin}
          ports:
            - {name: clients, containerPort: 7101}
            - {name: peers, containerPort: 7201}
            - {name: http, containerPort: 7301}
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTP}
            periodSeconds: 2
          # With the Parallel policy, a rollout can delete a pod while another is down. A ready node therefore waits until
          # the cluster can spare it. It then keeps serving until it has been removed from the service's endpoints.
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  - timeout 5 invoke-kv-ready && invoke-kv cluster status --wait-healthy --within 600s; sleep 10
          # Recovering a large Raft log can take minutes, and a restore can take hours.
          startupProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 5
            failureThreshold: 180
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTP}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            limits:
              memory: 6Gi
            requests:
              cpu: "1"
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /var/lib/invoke-kv}
            - {name: secrets, mountPath: /etc/invoke-kv/secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: kv-secrets, defaultMode: 288} # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
