# As alerts_test.yml, of what takes days.
rule_files:
  - ../../../monitoring/alerts.yml

evaluation_interval: 5m

tests:
  - name: backups that never worked, that only one node has not heard of, and that nobody wants
    interval: 5m
    input_series:
      - series: 'invokekv_build_info{job="kv", instance="a", cluster="shop"}'
        values: "1x480"
      - series: 'up{job="kv", instance="a"}'
        values: "1x480"
      - series: 'invokekv_backup_age_seconds{job="kv", instance="a"}'
        values: "0+300x480"
      - series: 'invokekv_backup_missing{job="kv", instance="a"}'
        values: "1x480"
      - series: 'invokekv_backup_troubles{job="kv", instance="a"}'
        values: "0 1x6 0x480"
      - series: 'invokekv_build_info{job="kv", instance="b", cluster="well"}'
        values: "1x480"
      - series: 'up{job="kv", instance="b"}'
        values: "1x480"
      - series: 'invokekv_backup_age_seconds{job="kv", instance="b"}'
        values: "60x480"
      - series: 'invokekv_backup_missing{job="kv", instance="b"}'
        values: "0x480"
      - series: 'invokekv_backup_troubles{job="kv", instance="b"}'
        values: "0x480"
      - series: 'invokekv_build_info{job="kv", instance="c", cluster="well"}'
        values: "1x480"
      - series: 'up{job="kv", instance="c"}'
        values: "1x480"
      - series: 'invokekv_backup_age_seconds{job="kv", instance="c"}'
        values: "0+300x480"
      - series: 'invokekv_backup_missing{job="kv", instance="c"}'
        values: "1x480"
      - series: 'invokekv_build_info{job="kv", instance="d", cluster="careless"}'
        values: "1x480"
      - series: 'up{job="kv", instance="d"}'
        values: "1x480"
      - series: 'invokekv_backup_age_seconds{job="kv", instance="d"}'
        values: "0x480"
      - series: 'invokekv_backup_missing{job="kv", instance="d"}'
        values: "0x480"
      - series: 'invokekv_backup_troubles{job="kv", instance="d"}'
        values: "0x480"
    alert_rule_test:
      - eval_time: 15m
        alertname: InvokeKvBackupFails
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups-are-failing
              summary: "Backups of shop are failing: see `invoke-kv cluster status`"
      - eval_time: 60m
        alertname: InvokeKvBackupFails
        exp_alerts: []
      - eval_time: 5h
        alertname: InvokeKvBackupMissing
        exp_alerts: []
      - eval_time: 39h
        alertname: InvokeKvBackupMissing
        exp_alerts:
          - exp_labels: {severity: ticket, job: kv, cluster: shop}
            exp_annotations:
              runbook_url: file:///usr/share/doc/invoke-kv/runbook.md#backups-are-failing
              summary: "There is no verified backup of shop, although backups are enabled"
      - eval_time: 39h
        alertname: InvokeKvBackupTooOld
        exp_alerts: []

  - name: a CA gets an earlier warning than a certificate
    interval: 5m
    input_series:
      - series: 'invokekv_ca_expiry_time_seconds{job="kv", instance="a"}'
        values: "7779600x24" # 90 days and an hour
    promql_expr_test:
      - expr: count(ALERTS{alertname="InvokeKvCaExpires"})
        eval_time: 55m
        exp_samples: []
      - expr: count(ALERTS{alertname="InvokeKvCaExpires", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: "{}", value: 1}]
