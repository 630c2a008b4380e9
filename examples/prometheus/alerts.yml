# Alerts for Prometheus. Add this file to rule_files in prometheus.yml.
#
# The job of the hosts must be zhit, as in docs/running.md. To test a change: promtool test rules alerts-test.yml
groups:
  - name: zhit
    rules:
      - alert: ZhitBrokerDown
        expr: up{job="zhit"} == 0 or zhit_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no Hits"
          description: >-
            Its broker does not answer, or zhit metrics does not run. Run zhit ping on this host: it shows what is missing.

      - alert: ZhitWorkerHangs
        expr: >-
          sum by (job, instance, pool, worker) (zhit_slots_hung) > 0
          or sum by (job, instance, pool, worker) (zhit_slots{state="silent"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.worker }} of pool {{ $labels.pool }} hangs on {{ $labels.instance }}"
          description: >-
            Number of slots that have stopped: {{ $value }}. Running requests may never finish. Run zhit ping on this host: it shows the process.

      - alert: ZhitClientsWait
        expr: zhit_clients_waiting > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients wait for a slot on {{ $labels.instance }}"
          description: >-
            Clients have waited for five minutes, {{ $value }} of them now. Add slots or workers, or find the long requests: zhit ping HOST/WORKER.

      - alert: ZhitRequestsFail
        expr: >-
          sum by (job, pool) (rate(zhit_requests_failed_total[10m]))
          / sum by (job, pool) (rate(zhit_requests_total[10m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to pool {{ $labels.pool }} fail"
          description: The logs of the workers have the reasons.

      # Everything else that zhit ping reports: a server that does not start, a port that other hosts cannot reach, and so on.
      - alert: ZhitProblem
        expr: >-
          zhit_healthy == 0 and zhit_up == 1
          unless on (job, instance) (zhit_slots_hung > 0 or zhit_slots{state="silent"} > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "zhit reports a problem on {{ $labels.instance }}"
          description: Run zhit ping on this host, or open its page /healthz.
