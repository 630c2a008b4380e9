# Tests of alerts.yml: promtool test rules alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - name: Healthy hosts cause no alert
    interval: 30s
    input_series:
      - {series: 'up{job="zhit", instance="alpha"}', values: 1x40}
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 1x40}
      - {series: 'zhit_healthy{job="zhit", instance="alpha"}', values: 1x40}
      - {series: 'zhit_slots_hung{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0x40}
      - {series: 'zhit_slots{job="zhit", instance="alpha", pool="pages", worker="w1", state="silent"}', values: 0x40}
      # Sometimes, clients wait for a moment.
      - {series: 'zhit_clients_waiting{job="zhit", instance="alpha"}', values: 0 3 0 0 9 9 0x34}
      # 1 of 100 requests fails. Pool idle has no requests.
      - {series: 'zhit_requests_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+100x40}
      - {series: 'zhit_requests_failed_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+1x40}
      - {series: 'zhit_requests_total{job="zhit", instance="alpha", pool="idle", worker="w2"}', values: 0x40}
      - {series: 'zhit_requests_failed_total{job="zhit", instance="alpha", pool="idle", worker="w2"}', values: 0x40}
    alert_rule_test:
      - {eval_time: 15m, alertname: ZhitBrokerDown}
      - {eval_time: 15m, alertname: ZhitWorkerHangs}
      - {eval_time: 15m, alertname: ZhitClientsWait}
      - {eval_time: 15m, alertname: ZhitRequestsFail}
      - {eval_time: 15m, alertname: ZhitProblem}

  - name: One worker keeps failing, and a certificate is about to expire
    interval: 30s
    input_series:
      - {series: 'zhit_failures_in_a_row{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 7x20}
      - {series: 'zhit_failures_in_a_row{job="zhit", instance="alpha", pool="pages", worker="w2"}', values: 4x20}
      - {series: 'zhit_certificate_expiry_timestamp_seconds{job="zhit", instance="alpha", pool="pages"}', values: 1000000x20}
      - {series: 'zhit_certificate_expiry_timestamp_seconds{job="zhit", instance="beta", pool="pages"}', values: 2000000x20}
    alert_rule_test:
      - eval_time: 6m
        alertname: ZhitWorkerKeepsFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha, pool: pages, worker: w1}
            exp_annotations:
              summary: Every request to w1 of pool pages fails on alpha
              description: Its last 7 requests failed. See the worker's log for the reason.
      - eval_time: 6m
        alertname: ZhitCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha, pool: pages}
            exp_annotations:
              summary: The certificate of pool pages on alpha expires within two weeks
              description: Replace its file. The listener rereads it automatically.

  - name: Nearly all calls of a pool raise exceptions
    interval: 30s
    input_series:
      # Each Hit creates an instance, calls one method and closes the instance.
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="shop", worker="w1", method="__init__"}', values: 0+100x40}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="shop", worker="w1", method="__init__"}', values: 0x40}
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="shop", worker="w1", method="price"}', values: 0+100x40}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="shop", worker="w1", method="price"}', values: 0+95x40}
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="shop", worker="w1", method="close"}', values: 0+100x40}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="shop", worker="w1", method="close"}', values: 0x40}
      # The constructor raises, so no method runs.
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="maps", worker="w1", method="__init__"}', values: 0+100x40}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="maps", worker="w1", method="__init__"}', values: 0+100x40}
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="maps", worker="w1", method="route"}', values: 0x40}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="maps", worker="w1", method="route"}', values: 0x40}
      # No alert: one of two methods raises, and a quiet pool has a single exception.
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="forms", worker="w1", method="check"}', values: 0+100x40}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="forms", worker="w1", method="check"}', values: 0+100x40}
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="forms", worker="w1", method="save"}', values: 0+100x40}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="forms", worker="w1", method="save"}', values: 0x40}
      - {series: 'zhit_method_calls_total{job="zhit", instance="alpha", pool="quiet", worker="w1", method="price"}', values: 0x16 1x24}
      - {series: 'zhit_method_raised_total{job="zhit", instance="alpha", pool="quiet", worker="w1", method="price"}', values: 0x16 1x24}
    alert_rule_test:
      - {eval_time: 4m, alertname: ZhitCallsRaise}
      - eval_time: 15m
        alertname: ZhitCallsRaise
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, pool: shop}
            exp_annotations:
              summary: 95% of the calls to pool shop raise an exception
              description: The callers receive the exceptions, and the access log names their types.
          - exp_labels: {severity: warning, job: zhit, pool: maps}
            exp_annotations:
              summary: 100% of the calls to pool maps raise an exception
              description: The callers receive the exceptions, and the access log names their types.

  - name: A broker that does not answer, and a host that is off
    interval: 30s
    input_series:
      - {series: 'up{job="zhit", instance="alpha"}', values: 1x20}
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 0x20}
      - {series: 'zhit_healthy{job="zhit", instance="alpha"}', values: 0x20}
      - {series: 'up{job="zhit", instance="beta"}', values: 0x20}
    alert_rule_test:
      - eval_time: 2m
        alertname: ZhitBrokerDown
        exp_alerts:
          - exp_labels: {severity: critical, job: zhit, instance: alpha}
            exp_annotations:
              summary: alpha serves no Hits
              description: >-
                Its broker does not answer, or zhit metrics does not run. Run zhit ping on this host: it shows what is missing.
          - exp_labels: {severity: critical, job: zhit, instance: beta}
            exp_annotations:
              summary: beta serves no Hits
              description: >-
                Its broker does not answer, or zhit metrics does not run. Run zhit ping on this host: it shows what is missing.
      - {eval_time: 8m, alertname: ZhitProblem}

  - name: A worker that is stopped while one of its two slots is busy
    interval: 30s
    input_series:
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 1x20}
      - {series: 'zhit_healthy{job="zhit", instance="alpha"}', values: 0x20}
      - {series: 'zhit_slots_hung{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 1x20}
      - {series: 'zhit_slots{job="zhit", instance="alpha", pool="pages", worker="w1", state="silent"}', values: 1x20}
    alert_rule_test:
      - eval_time: 2m
        alertname: ZhitWorkerHangs
        exp_alerts:
          - exp_labels: {severity: critical, job: zhit, instance: alpha, pool: pages, worker: w1}
            exp_annotations:
              summary: w1 of pool pages hangs on alpha
              description: >-
                Number of slots that have stopped: 1. Running requests may never finish. Run zhit ping on this host: it shows the process.
      - {eval_time: 8m, alertname: ZhitProblem}

  - name: Clients that wait, requests that fail, and a server that does not start
    interval: 30s
    input_series:
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 1x60}
      - {series: 'zhit_healthy{job="zhit", instance="alpha"}', values: 0x60}
      - {series: 'zhit_clients_waiting{job="zhit", instance="alpha"}', values: 4x60}
      - {series: 'zhit_requests_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+100x60}
      - {series: 'zhit_requests_failed_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+25x60}
    alert_rule_test:
      - eval_time: 25m
        alertname: ZhitClientsWait
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha}
            exp_annotations:
              summary: Clients wait for a slot on alpha
              description: >-
                Clients have waited for five minutes, 4 of them now. Add slots or workers, or find the long requests: zhit ping HOST/WORKER.
      - eval_time: 25m
        alertname: ZhitRequestsFail
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, pool: pages}
            exp_annotations:
              summary: 25% of the requests to pool pages fail
              description: The logs of the workers have the reasons.
      - eval_time: 25m
        alertname: ZhitProblem
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha}
            exp_annotations:
              summary: zhit reports a problem on alpha
              description: Run zhit ping on this host, or open its page /healthz.

  - name: Old failures, short waits and a large server cause no alert
    interval: 30s
    input_series:
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 1x160}
      - {series: 'zhit_turned_away_total{job="zhit", instance="alpha", pool="pages"}', values: 3x160}
      - {series: 'zhit_server_crashes_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x160}
      - {series: 'zhit_server_hangs_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x160}
      - {series: 'zhit_hits_lost_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x160}
      - {series: 'zhit_requests_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+1000x160}
      - {series: 'zhit_deadlines_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+1x160}
      - {series: 'zhit_wait_duration_seconds_bucket{job="zhit", instance="alpha", pool="pages", le="1"}', values: 0+9x160}
      - {series: 'zhit_wait_duration_seconds_bucket{job="zhit", instance="alpha", pool="pages", le="2"}', values: 0+9x160}
      - {series: 'zhit_wait_duration_seconds_bucket{job="zhit", instance="alpha", pool="pages", le="+Inf"}', values: 0+9x160}
      - {series: 'zhit_server_memory_bytes{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 2000000000x160}
    alert_rule_test:
      # Prometheus has just started.
      - {eval_time: 1m, alertname: ZhitClientsTurnedAway}
      - {eval_time: 72m, alertname: ZhitClientsTurnedAway}
      - {eval_time: 72m, alertname: ZhitServerCrashes}
      - {eval_time: 72m, alertname: ZhitServerHangs}
      - {eval_time: 72m, alertname: ZhitMemoryKills}
      - {eval_time: 72m, alertname: ZhitHitsLost}
      - {eval_time: 72m, alertname: ZhitDeadlinesPass}
      - {eval_time: 72m, alertname: ZhitWaitsAreLong}
      - {eval_time: 72m, alertname: ZhitServerGrows}

  - name: One missed scrape of one host causes no alert
    interval: 1m
    input_series:
      - {series: 'up{job="zhit", instance="alpha"}', values: 1x19 0 1x70}
      - {series: 'zhit_up{job="zhit", instance="beta"}', values: 1x90}
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 1x19 stale 1x70}
      - {series: 'zhit_healthy{job="zhit", instance="alpha"}', values: 1x19 stale 1x70}
      - {series: 'zhit_turned_away_total{job="zhit", instance="alpha", pool="pages"}', values: 3x19 stale 3x70}
      - {series: 'zhit_server_crashes_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x19 stale 3x70}
      - {series: 'zhit_server_hangs_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x19 stale 3x70}
      - {series: 'zhit_memory_kills_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x19 stale 3x70}
      - {series: 'zhit_hits_lost_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x19 stale 3x70}
      - {series: 'zhit_requests_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x19 stale 3x70}
      - {series: 'zhit_requests_failed_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x19 stale 3x70}
      - {series: 'zhit_deadlines_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 3x19 stale 3x70}
      - {series: 'zhit_server_memory_bytes{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 2000000000x19 stale 2000000000x70}
    promql_expr_test:
      - {eval_time: 90m, expr: 'count_over_time(ALERTS{alertstate="firing"}[90m])', exp_samples: []}

  - name: One client without a slot, one crash, one hang, and a pool that is slow and grows
    interval: 30s
    input_series:
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 1x160}
      - {series: 'zhit_turned_away_total{job="zhit", instance="alpha", pool="pages"}', values: 0x140 1x20}
      - {series: 'zhit_server_crashes_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0x140 1x20}
      - {series: 'zhit_server_hangs_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0x140 1x20}
      - {series: 'zhit_memory_kills_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0x140 1x20}
      - {series: 'zhit_hits_lost_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0x140 1x20}
      - {series: 'zhit_requests_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+1000x160}
      - {series: 'zhit_deadlines_total{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 0+20x160}
      - {series: 'zhit_wait_duration_seconds_bucket{job="zhit", instance="alpha", pool="pages", le="1"}', values: 0x160}
      - {series: 'zhit_wait_duration_seconds_bucket{job="zhit", instance="alpha", pool="pages", le="2"}', values: 0+9x160}
      - {series: 'zhit_wait_duration_seconds_bucket{job="zhit", instance="alpha", pool="pages", le="+Inf"}', values: 0+9x160}
      - {series: 'zhit_server_memory_bytes{job="zhit", instance="alpha", pool="pages", worker="w1"}', values: 500000000x60 2000000000x100}
      # The first client of a pool that has no worker.
      - {series: 'zhit_turned_away_total{job="zhit", instance="alpha", pool="typo"}', values: _x140 1x20}
    alert_rule_test:
      - eval_time: 72m
        alertname: ZhitClientsTurnedAway
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, pool: pages}
            exp_annotations:
              summary: Clients get no slot of pool pages
              description: Its slots are busy, it has no worker, or a listener has reached its limit. zhit top shows who uses the slots.
          - exp_labels: {severity: warning, job: zhit, pool: typo}
            exp_annotations:
              summary: Clients get no slot of pool typo
              description: Its slots are busy, it has no worker, or a listener has reached its limit. zhit top shows who uses the slots.
      - eval_time: 72m
        alertname: ZhitServerCrashes
        exp_alerts:
          - exp_labels: {severity: critical, job: zhit, instance: alpha, pool: pages}
            exp_annotations:
              summary: A server of pool pages has crashed on alpha
              description: Run zhit ping on this host. It names the report.
      - eval_time: 72m
        alertname: ZhitServerHangs
        exp_alerts:
          - exp_labels: {severity: critical, job: zhit, instance: alpha, pool: pages}
            exp_annotations:
              summary: A server of pool pages has hung on alpha
              description: Run zhit ping on this host. It names the report.
      - eval_time: 72m
        alertname: ZhitMemoryKills
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha, pool: pages}
            exp_annotations:
              summary: A process of pool pages has exceeded --kill-memory on alpha
              description: An upload was too large, or the limit is too low. The worker's log has the sizes.
      - eval_time: 72m
        alertname: ZhitHitsLost
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, pool: pages}
            exp_annotations:
              summary: Hits of pool pages were lost
              description: Their server, handler or worker has ended. The logs of the workers have the reasons.
      - eval_time: 72m
        alertname: ZhitDeadlinesPass
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, pool: pages}
            exp_annotations:
              summary: Requests to pool pages pass their deadline
              description: More than 1% of them do. zhit top shows the longest requests.
      - eval_time: 72m
        alertname: ZhitWaitsAreLong
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, pool: pages}
            exp_annotations:
              summary: Clients wait long for pool pages
              description: Half of the clients in its queue wait for more than a second. Add slots or workers.
      - eval_time: 72m
        alertname: ZhitServerGrows
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha, pool: pages, worker: w1}
            exp_annotations:
              summary: The servers of w1 grow on alpha
              description: Their memory has doubled within an hour, to more than 1 GB. --max-memory replaces such servers.

  - name: A drained host that is switched off, and one client that gives up, cause no critical alert
    interval: 1m
    input_series:
      - {series: 'up{job="zhit", instance="alpha"}', values: 1x10 0x80}
      - {series: 'zhit_up{job="zhit", instance="alpha"}', values: 1x9 0 stale}
      - {series: 'zhit_drained{job="zhit", instance="alpha"}', values: 0x3 1x5 stale}
      - {series: 'zhit_turned_away_total{job="zhit", instance="beta", pool="pages"}', values: 0x20 1x70}
    promql_expr_test:
      - {eval_time: 90m, expr: 'count_over_time(ALERTS{severity="critical"}[90m])', exp_samples: []}
    alert_rule_test:
      - eval_time: 80m
        alertname: ZhitDrainedHostStaysDown
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha}
            exp_annotations:
              summary: alpha was drained, and has been down for an hour
              description: Start it again. If you have retired it, remove it from the layout and from the scrape targets.

  - name: A host that was resumed and then fails, and a pool that keeps turning clients away
    interval: 1m
    input_series:
      - {series: 'up{job="zhit", instance="alpha"}', values: 1x10 0x10}
      - {series: 'zhit_drained{job="zhit", instance="alpha"}', values: 1x5 0x4 stale}
      - {series: 'zhit_turned_away_total{job="zhit", instance="beta", pool="pages"}', values: 0+2x20}
    alert_rule_test:
      - eval_time: 15m
        alertname: ZhitBrokerDown
        exp_alerts:
          - exp_labels: {severity: critical, job: zhit, instance: alpha}
            exp_annotations:
              summary: alpha serves no Hits
              description: >-
                Its broker does not answer, or zhit metrics does not run. Run zhit ping on this host: it shows what is missing.
      - eval_time: 15m
        alertname: ZhitManyClientsTurnedAway
        exp_alerts:
          - exp_labels: {severity: critical, job: zhit, pool: pages}
            exp_annotations:
              summary: Many clients get no slot of pool pages
              description: Its slots are busy, it has no worker, or a listener has reached its limit. zhit top shows who uses the slots.

  - name: A blocked port, and hosts without slots
    interval: 1m
    input_series:
      - {series: 'zhit_hosts_unreachable{job="zhit", instance="alpha"}', values: 2x10}
      - {series: 'zhit_hosts_unreachable{job="zhit", instance="beta"}', values: 0x8 1 0}
      - {series: 'zhit_drained{job="zhit", instance="alpha"}', values: 0x10}
      - {series: 'zhit_drained{job="zhit", instance="beta"}', values: 0x10}
      - {series: 'zhit_slots{job="zhit", instance="beta", pool="pages", worker="w1", state="busy"}', values: 4x10}
      - {series: 'zhit_drained{job="zhit", instance="drained"}', values: 1x10}
      - {series: 'zhit_drained{job="zhit", instance="web", role="listener"}', values: 0x10}
    alert_rule_test:
      - eval_time: 9m
        alertname: ZhitHostsUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha}
            exp_annotations:
              summary: alpha cannot reach 2 of the other hosts
              description: A host is down, a port is blocked, or a key is refused. Run zhit ping on this host to see which.
      - eval_time: 9m
        alertname: ZhitHostWithoutSlots
        exp_alerts:
          - exp_labels: {severity: warning, job: zhit, instance: alpha}
            exp_annotations:
              summary: alpha has no slots
              description: Its broker runs, but no worker does. Start one, or drain the host.
