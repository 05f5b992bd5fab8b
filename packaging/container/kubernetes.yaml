# A three-node cluster. Set `image` to the image in your registry, then create the admin secret and apply:
#
#     kubectl create secret generic kv-secrets --from-literal=admin=$(openssl rand -hex 32)
#     kubectl apply --filename packaging/container/kubernetes.yaml
#
# Applications connect to kv:7101. Traffic is not encrypted here; docs/security.md has TLS.
#
# By default every node stores every shard. To spread the data over more pods, list all of them in
# INVOKE_KVD_NODE, set INVOKE_KVD_REPLICAS below, and raise `replicas` of the StatefulSet. In a running cluster,
# raise it only after `kubectl rollout status statefulset/kv` has finished: a pod that its peers do not know
# fails to start and blocks the rollout. New pods join automatically.
apiVersion: v1
kind: Service
metadata:
  name: kv
  labels: {app: kv}
spec:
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv
  labels: {app: kv}
spec:
  serviceName: kv-nodes
  replicas: 3
  # Bootstrap requires all pods to run.
  podManagementPolicy: Parallel
  # A rolling upgrade proceeds to the next pod when this one has caught up.
  minReadySeconds: 10
  selector:
    matchLabels: {app: kv}
  template:
    metadata:
      labels: {app: kv}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "7301"
    spec:
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: kv}
      containers:
        - name: node
          image: invoke-kv
          env:
            - name: INVOKE_KVD_NODE
              value: >-
                1 kv-0.kv-nodes:7101 kv-0.kv-nodes:7201,
                2 kv-1.kv-nodes:7101 kv-1.kv-nodes:7201,
                3 kv-2.kv-nodes:7101 kv-2.kv-nodes:7201
            # Each shard on three of the nodes, however many pods there are:
            # - {name: INVOKE_KVD_REPLICAS, value: "3"}
            # ... in different zones. Pods need this label of their host, from Kubernetes or an admission webhook,
            # and topologySpreadConstraints with the same key to be spread over the zones:
            # - name: INVOKE_KVD_ZONE
            #   valueFrom:
            #     fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: INVOKE_KVD_INSECURE_LISTEN, value: "yes"}
            - {name: INVOKE_KVD_AUTH, value: required}
            - {name: INVOKE_KVD_ADMIN_TOKEN_FILE, value: /etc/invoke-kv/secrets/admin}
            # Settings for the invoke-kv command inside the pod.
            - {name: INVOKE_KV_SERVER, value: "kv-0.kv-nodes:7101,kv-1.kv-nodes:7101,kv-2.kv-nodes:7101"}
            - {name: INVOKE_KV_USER, value: admin}
            - {name: INVOKE_KV_SECRET_FILE, value: /etc/invoke-kv/secrets/admin}
          ports:
            - {name: clients, containerPort: 7101}
            - {name: peers, containerPort: 7201}
            - {name: http, containerPort: 7301}
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          # Keep serving until the pod has been removed from the service's endpoints.
          lifecycle:
            preStop:
              exec: {command: [sleep, "10"]}
          # Recovering a large Raft log can take a long time.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 5
            failureThreshold: 180
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 5Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/invoke-kv}
            - {name: secrets, mountPath: /etc/invoke-kv/secrets, readOnly: true}
      volumes:
        - name: secrets
          secret: {secretName: kv-secrets, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
