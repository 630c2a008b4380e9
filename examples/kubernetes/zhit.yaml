# Pods with a worker each. They find each other by the service, and form a cluster.
apiVersion: v1
kind: Service
metadata:
  name: zhit                         # also in layout.yaml, under srv
  labels: {app: zhit}
spec:
  clusterIP: None                    # the name server lists each pod
  publishNotReadyAddresses: true     # also while a pod starts, or finishes its Hits
  selector: {app: zhit}
  ports:
    - {name: zhit, port: 7420}       # makes the records _zhit._tcp.zhit
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: zhit                         # the pods are zhit-0, zhit-1 and so on, also in `zhit ping`
  labels: {app: zhit}
spec:
  serviceName: zhit
  # autoscaler.yaml sets the number of pods. With replicas here, each kubectl apply would undo it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: zhit}
  updateStrategy:
    type: RollingUpdate              # replaces one pod after the other, as soon as the last one is ready
  template:
    metadata:
      labels: {app: zhit}
      annotations: {prometheus.io/scrape: 'true', prometheus.io/port: '9420'}
    spec:
      terminationGracePeriodSeconds: 75   # longer than grace in layout.yaml
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001               # may read the key
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: worker
          image: zhit                # kustomization.yaml says where it is
          command: [zhit, worker, --pool, pages]
          workingDir: /var/lib/zhit  # if core files are enabled, a server that crashes writes one here
          env:
            - {name: ZHIT_LAYOUT, value: /etc/zhit/layout.yaml}
            - {name: ZHIT_KEY, value: /etc/zhit-key/key}
            - {name: ZHIT_RUNTIME_DIR, value: /run/zhit/pod}   # zhit makes this directory; the volume above it belongs to root
          ports:
            - {name: zhit, containerPort: 7420}
          resources:                 # change this: what your server needs
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 1Gi}    # follows from kill_memory in layout.yaml: see "Limit the memory" in README.md
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: layout, mountPath: /etc/zhit, readOnly: true}
            - {name: key, mountPath: /etc/zhit-key, readOnly: true}
            - {name: run, mountPath: /run/zhit}
            - {name: tmp, mountPath: /tmp}
            - {name: state, mountPath: /var/lib/zhit}
        # Tells Kubernetes whether the slots of the pod can serve, and has metrics for Prometheus at /metrics. The worker has no
        # liveness probe on purpose: zhit itself replaces a broker or a server that hangs, and a restart would end all Hits.
        - name: health
          image: zhit
          command: [zhit, metrics, '[::]:9420']   # IPv4 and IPv6
          env:
            - {name: ZHIT_LAYOUT, value: /etc/zhit/layout.yaml}
            - {name: ZHIT_KEY, value: /etc/zhit-key/key}
            - {name: ZHIT_RUNTIME_DIR, value: /run/zhit/pod}   # the same as above, so both containers are one host
          ports:
            - {name: health, containerPort: 9420}
          readinessProbe:
            httpGet: {path: /healthz, port: health}
            # Longer than the name server caches an address (30 s), so pages find this pod before the next one stops.
            # The pod gets Hits in this time, too.
            initialDelaySeconds: 40
            periodSeconds: 5
            timeoutSeconds: 6
          resources:
            requests: {cpu: 100m, memory: 32Mi}   # with less CPU, the probe can starve on a busy node
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: layout, mountPath: /etc/zhit, readOnly: true}
            - {name: key, mountPath: /etc/zhit-key, readOnly: true}
            - {name: run, mountPath: /run/zhit}
      volumes:
        - name: layout
          configMap: {name: zhit-layout}
        - name: key
          secret: {secretName: zhit-key, defaultMode: 0440}   # zhit refuses a key that all users can read
        - name: run
          emptyDir: {medium: Memory}
        - name: state                # crash reports, which end with the pod
          emptyDir: {}
        - name: tmp
          emptyDir: {}
---
# When nodes are drained, at most one pod is away at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: zhit
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: zhit}
