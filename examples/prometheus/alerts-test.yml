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
