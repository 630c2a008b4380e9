# Alerts for Prometheus. Add this file to rule_files in prometheus.yml.
#
# The job of the hosts must be zhit, as in docs/monitor.md. To test a change: promtool test rules alerts-test.yml
groups:
  - name: zhit
    rules:
      # A host that was drained when its broker last answered is down on purpose.
      - alert: ZhitBrokerDown
        expr: >-
          (up{job="zhit"} == 0 or zhit_up == 0)
          unless on (job, instance) last_over_time(zhit_drained[30d]) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} serves no Hits"
          description: >-
            Its broker does not answer, or zhit metrics does not run. Run zhit ping on this host: it shows what is missing.

      # A reboot ends a drain, so this also catches a drained host whose broker does not come back.
      - alert: ZhitDrainedHostStaysDown
        expr: >-
          (up{job="zhit"} == 0 or zhit_up == 0)
          and on (job, instance) last_over_time(zhit_drained[30d]) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} was drained, and has been down for an hour"
          description: Start it again. If you have retired it, remove it from the layout and from the scrape targets.

      - alert: ZhitHostsUnreachable
        expr: zhit_hosts_unreachable > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} of the other hosts"
          description: A host is down, a port is blocked, or a key is refused. Run zhit ping on this host to see which.

      # To exempt a host that only runs listeners, give its scrape target the label role: listener.
      - alert: ZhitHostWithoutSlots
        expr: >-
          zhit_drained{role!="listener"} == 0
          unless on (job, instance) sum by (job, instance) (zhit_slots) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no slots"
          description: Its broker runs, but no worker does. Start one, or drain the host.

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

      # An exception is a reply, so the two alerts around this one miss it. The first ratio leaves out constructors and cleanup, which
      # succeed even if every method raises; if a function creates your instances, add its name. The second catches a constructor that raises.
      - alert: ZhitCallsRaise
        expr: >-
          (
            sum by (job, pool) (rate(zhit_method_raised_total{method!~"__init__|__exit__|close"}[10m]))
            / sum by (job, pool) (rate(zhit_method_calls_total{method!~"__init__|__exit__|close"}[10m])) > 0.9
          or
            sum by (job, pool) (rate(zhit_method_raised_total[10m]))
            / sum by (job, pool) (rate(zhit_method_calls_total[10m])) > 0.9
          )
          and sum by (job, pool) (increase(zhit_method_raised_total[10m])) >= 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to pool {{ $labels.pool }} raise an exception"
          description: The callers receive the exceptions, and the access log names their types.

      # This also catches one broken worker in a large or quiet pool. Exclude pools whose program fails routinely, such as grep.
      - alert: ZhitWorkerKeepsFailing
        expr: zhit_failures_in_a_row >= 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Every request to {{ $labels.worker }} of pool {{ $labels.pool }} fails on {{ $labels.instance }}"
          description: Its last {{ $value }} requests failed. See the worker's log for the reason.

      - alert: ZhitCertificateExpires
        expr: zhit_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The certificate of pool {{ $labels.pool }} on {{ $labels.instance }} expires within two weeks"
          description: Replace its file. The listener rereads it automatically.

      # A pool without a worker gets its series with the first client, and increase() misses that one. A series is new only if
      # its own host answered five minutes ago.
      - alert: ZhitClientsTurnedAway
        expr: >-
          sum by (job, pool) (increase(zhit_turned_away_total[5m])) > 0
          or sum by (job, pool) (
            (zhit_turned_away_total unless zhit_turned_away_total offset 5m)
            and on (job, instance) zhit_up offset 5m == 1
          ) > 0
        labels: {severity: warning}
        annotations:
          summary: "Clients get no slot of pool {{ $labels.pool }}"
          description: Its slots are busy, it has no worker, or a listener has reached its limit. zhit top shows who uses the slots.

      # One impatient client is not an outage. Lower the threshold for a quiet pool.
      - alert: ZhitManyClientsTurnedAway
        expr: sum by (job, pool) (increase(zhit_turned_away_total[5m])) >= 5
        labels: {severity: critical}
        annotations:
          summary: "Many clients get no slot of pool {{ $labels.pool }}"
          description: Its slots are busy, it has no worker, or a listener has reached its limit. zhit top shows who uses the slots.

      - alert: ZhitServerCrashes
        expr: sum by (job, instance, pool) (increase(zhit_server_crashes_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A server of pool {{ $labels.pool }} has crashed on {{ $labels.instance }}"
          description: Run zhit ping on this host. It names the report.

      - alert: ZhitServerHangs
        expr: sum by (job, instance, pool) (increase(zhit_server_hangs_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A server of pool {{ $labels.pool }} has hung on {{ $labels.instance }}"
          description: Run zhit ping on this host. It names the report.

      - alert: ZhitMemoryKills
        expr: sum by (job, instance, pool) (increase(zhit_memory_kills_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "A process of pool {{ $labels.pool }} has exceeded --kill-memory on {{ $labels.instance }}"
          description: An upload was too large, or the limit is too low. The worker's log has the sizes.

      - alert: ZhitHitsLost
        expr: sum by (job, pool) (increase(zhit_hits_lost_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Hits of pool {{ $labels.pool }} were lost"
          description: Their server, handler or worker has ended. The logs of the workers have the reasons.

      - alert: ZhitDeadlinesPass
        expr: >-
          sum by (job, pool) (rate(zhit_deadlines_total[10m]))
          / sum by (job, pool) (rate(zhit_requests_total[10m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Requests to pool {{ $labels.pool }} pass their deadline"
          description: More than 1% of them do. zhit top shows the longest requests.

      - alert: ZhitWaitsAreLong
        expr: histogram_quantile(0.5, sum by (job, pool, le) (rate(zhit_wait_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Clients wait long for pool {{ $labels.pool }}"
          description: Half of the clients in its queue wait for more than a second. Add slots or workers.

      - alert: ZhitServerGrows
        expr: >-
          min_over_time(zhit_server_memory_bytes[10m]) > 1e9
          and min_over_time(zhit_server_memory_bytes[10m]) > 2 * max_over_time(zhit_server_memory_bytes[10m] offset 1h)
        labels: {severity: warning}
        annotations:
          summary: "The servers of {{ $labels.worker }} grow on {{ $labels.instance }}"
          description: Their memory has doubled within an hour, to more than 1 GB. --max-memory replaces such servers.

      # Everything else that zhit ping reports: a server that does not start, a listener that has stopped, and so on.
      - alert: ZhitProblem
        expr: >-
          zhit_healthy == 0 and zhit_up == 1
          unless on (job, instance) (zhit_slots_hung > 0 or zhit_slots{state="silent"} > 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "zhit reports a problem on {{ $labels.instance }}"
          description: Run zhit ping on this host, or open its page /healthz.
