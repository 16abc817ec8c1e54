# Example alerting rules for nova0. See docs/how-to/usage-history.md.
groups:
  - name: nova0
    rules:
      - alert: Nova0Down
        expr: up{job="nova0"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
      - alert: Nova0HealthIssue
        expr: nova0_health_issues > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The health check {{ $labels.check }} has found a problem. Run `nova0 doctor`."
      - alert: Nova0BackupTooOld
        # Eight days suit weekly plans. Use 2 * 86400 if all plans are daily.
        expr: time() - nova0_backup_plan_last_success_timestamp_seconds > 8 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Backup plan {{ $labels.plan }} has not succeeded for eight days. Run `nova0 backup-plan list`."
      - alert: Nova0HostDiskFillingUp
        expr: predict_linear(nova0_host_filesystem_used_bytes[6h], 86400) > nova0_host_filesystem_size_bytes
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of host {{ $labels.host }} will be full within a day."
      - alert: Nova0HostCpuBusy
        expr: rate(nova0_host_cpu_seconds_total[10m]) / nova0_host_cpus > 0.9
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The CPUs of host {{ $labels.host }} are more than 90% busy. Run `nova0 rebalance`."
      - alert: Nova0PoolNearlyFull
        expr: nova0_pool_free_bytes / nova0_pool_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} on {{ $labels.host }} is more than 90% full."
      # The remaining rules need the option export_server_metrics.
      - alert: Nova0ServerDiskNearlyFull
        expr: nova0_server_filesystem_used_bytes / nova0_server_filesystem_size_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A server's disk is more than 90% full. Run `nova0 show {{ $labels.server }}`."
      - alert: Nova0VolumeNearlyFull
        expr: nova0_volume_filesystem_used_bytes / nova0_volume_filesystem_size_bytes > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A volume is more than 90% full. Run `nova0 volume show {{ $labels.volume }}`."
