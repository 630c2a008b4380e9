# Adds pods when pages need more slots. It gets zhit_load from a metrics adapter: see "Scale by load" in README.md.
# Without an adapter, it only keeps the number of pods between these limits.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: zhit
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: zhit}
  minReplicas: 3
  maxReplicas: 10
  metrics:
    - type: Pods
      pods:
        metric:
          name: zhit_load            # busy slots and waiting pages
          selector:
            matchLabels: {pool: pages}
        target:
          type: AverageValue
          averageValue: '12'         # three quarters of slots in layout.yaml
