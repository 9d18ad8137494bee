# Alerts for Prometheus on the metrics of /metrics. They select the jobs with `quorate` in their name.

groups:
  - name: quorate
    rules:
      - alert: MemberDown
        expr: up{job=~".*quorate.*"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not answer; three members bear the loss of one"
      - alert: NoLeader
        expr: etcd_server_has_leader{job=~".*quorate.*"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} knows no leader: it serves no writes and no linearizable reads"
      - alert: LeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job=~".*quorate.*"}[15m]) > 3
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} changes of leader in 15 minutes: look at network and disks"
      - alert: ProposalsFail
        expr: increase(etcd_server_proposals_failed_total{job=~".*quorate.*"}[15m]) > 5
        annotations:
          summary: "{{ $labels.instance }} could not order {{ $value | humanize }} writes in 15 minutes"
      - alert: SlowLogDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*quorate.*"}[5m])) > 0.5
        for: 10m
        annotations:
          summary: "one of a hundred syncs of the log of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
      - alert: SlowDatabaseDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*quorate.*"}[5m])) > 0.25
        for: 10m
        annotations:
          summary: "one of a hundred commits of the database of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
      - alert: SlowPeers
        expr: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*quorate.*"}[5m])) > 0.15
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} and member {{ $labels.To }} are {{ $value | humanizeDuration }} apart"
      - alert: SpaceRunsOut
        expr: etcd_mvcc_db_total_size_in_bytes{job=~".*quorate.*"} / etcd_server_quota_backend_bytes{job=~".*quorate.*"} > 0.9
        for: 10m
        annotations:
          summary: "the database of {{ $labels.instance }} fills {{ $value | humanizePercentage }} of its quota: compact and defragment"
      - alert: DiskFull
        expr: quorate_disk_full == 1
        annotations:
          summary: "the disk of the {{ $labels.of }} of {{ $labels.instance }} is full: this member refuses writes"
      - alert: AlarmRaised
        expr: etcd_debugging_server_alarms{job=~".*quorate.*"} > 0
        annotations:
          summary: "the alarm {{ $labels.alarm_type }} is raised: writes are refused"
      - alert: DescriptorsRunOut
        expr: process_open_fds{job=~".*quorate.*"} / process_max_fds{job=~".*quorate.*"} > 0.9
        for: 10m
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its file descriptors open"
      - alert: CertificateEnds
        expr: quorate_certificate_days_left < 14 unless quorate_certificate_days_left > quorate_certificate_days_valid / 3
        annotations:
          summary: "{{ $labels.file }} of {{ $labels.instance }} ends in {{ $value | humanize }} days"
      - alert: MemberHeals
        expr: quorate_recovering == 1
        for: 15m
        annotations:
          summary: "{{ $labels.instance }} had damaged files and gets its data from the others; its disk may be failing"
      - alert: LearnerWaits
        expr: quorate_learners > 0
        for: 30m
        annotations:
          summary: "{{ $labels.instance }} lists a member that does not vote yet; run quoratectl doctor"
      - alert: ProcessRestarts
        expr: increase(quorate_service_restarts_total[15m]) > 2
        annotations:
          summary: "{{ $labels.service }} of {{ $labels.instance }} was restarted {{ $value | humanize }} times in 15 minutes: read the log"
      - alert: BackupLags
        expr: quorate_backup_age_seconds > 60
        for: 5m
        annotations:
          summary: "the backup of {{ $labels.instance }} lacks the last {{ $value | humanizeDuration }}: /v1/status has the reason"
      - alert: BackupFaults
        expr: quorate_backup_findings > 0
        for: 5m
        annotations:
          summary: "the backup of {{ $labels.instance }} has a fault: run quoratectl doctor"
      - alert: BackupDamaged
        expr: quorate_backup_verification_failed == 1
        annotations:
          summary: "the backup of {{ $labels.instance }} failed its verification: run quoratectl backup verify"
