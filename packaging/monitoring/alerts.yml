# Alerts for ScoutFS: see doc/guide/monitoring.md. ScoutFSMountGone expects the scrape job "scoutfs".
groups:
  - name: scoutfs
    rules:
      - alert: ScoutFSHealth
        expr: scoutfs_health_status == 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "volume {{ $labels.fsid }} on {{ $labels.instance }} is in a critical state"
          description: "Run scoutfs health on that host."
      - alert: ScoutFSHealth
        expr: scoutfs_health_status >= 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "volume {{ $labels.fsid }} on {{ $labels.instance }} needs attention"
          description: "Run scoutfs health on that host."
      - alert: ScoutFSOffline
        # Not "for": while a fence waits, each new server changes the code, or clears it for a moment.
        expr: sum_over_time(max by (fsid, instance) (scoutfs_health_detail{code=~"no_leader|lease_ending|fence_waiting"})[2m:10s]) > 6
        labels: {severity: critical}
        annotations:
          summary: "volume {{ $labels.fsid }} on {{ $labels.instance }} waits for a server or a fence"
          description: "Run scoutfs health on that host."
      - alert: ScoutFSQuorumAtRisk
        expr: |-
          sum by (fsid) (max by (fsid, slot) (scoutfs_quorum_slot_up)) <= max by (fsid) (scoutfs_quorum_votes_needed)
          and min by (fsid) (max by (fsid, slot) (scoutfs_quorum_slot_up)) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "volume {{ $labels.fsid }} cannot lose another member"
          description: "Run scoutfs quorum-status, and mount the members that are missing."
      - alert: ScoutFSMetadataDamaged
        expr: scoutfs_health_detail{code=~"damage_seen|block_damaged|check_found_damage"} == 1
        labels: {severity: critical}
        annotations:
          summary: "volume {{ $labels.fsid }} on {{ $labels.instance }} has read damaged metadata"
          description: "Unmount everywhere, then run scoutfs check --repair."
      - alert: ScoutFSWritesFailing
        expr: scoutfs_health_detail{code=~"commits_failing|device_stalled"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "volume {{ $labels.fsid }} on {{ $labels.instance }} cannot write: {{ $labels.code }}"
          description: "Read the daemon's log and dmesg, and check the devices."
      - alert: ScoutFSMetadataNearlyFull
        expr: max by (fsid) (1 - scoutfs_device_free_bytes{device="meta"} / scoutfs_device_size_bytes) > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the metadata device of volume {{ $labels.fsid }} is {{ $value | humanizePercentage }} full"
          description: "Remove files, or grow the device and run scoutfs resize-devices."
      - alert: ScoutFSDataNearlyFull
        expr: max by (fsid) (1 - scoutfs_device_free_bytes{device="data"} / scoutfs_device_size_bytes) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the data device of volume {{ $labels.fsid }} is {{ $value | humanizePercentage }} full"
          description: "Remove or release files, or grow the device and run scoutfs resize-devices."
      - alert: ScoutFSMountGone
        expr: up{job="scoutfs"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "the mount at {{ $labels.instance }} does not answer"
          description: "Run scoutfs health on that host."
      - alert: ScoutFSArchiverStopped
        expr: max by (fsid) (scoutfs_archive_agents) == 0 or max by (fsid) (scoutfs_archive_up) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "no archive agent is known to run for volume {{ $labels.fsid }}"
          description: "Run scoutfs archive status, and start scoutfs archive run."
      - alert: ScoutFSArchiveMountWithoutAgent
        expr: scoutfs_health_detail{code="archive_no_agent"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "no archive agent serves the mount of volume {{ $labels.fsid }} on {{ $labels.instance }}"
          description: "Start scoutfs-archive@.service or scoutfs archive run for that mount."
      - alert: ScoutFSArchiveStateLost
        expr: max by (fsid) (scoutfs_health_detail{code="archive_state_lost"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the archive's state directory of volume {{ $labels.fsid }} is missing, or users can change it"
          description: "Run scoutfs archive status, which says what to do."
      - alert: ScoutFSArchiveDiverged
        expr: max by (fsid) (scoutfs_health_detail{code="archive_diverged"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "a destination has a history that volume {{ $labels.fsid }} does not know"
          description: "Run scoutfs health, which says what to do."
      - alert: ScoutFSArchiveDestinationFailing
        expr: scoutfs_health_detail{code="archive_destination_failing"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "a destination of volume {{ $labels.fsid }} cannot be used"
          description: "Run scoutfs health as root on {{ $labels.instance }}, and check that destination."
      - alert: ScoutFSProgramWaiting
        expr: scoutfs_longest_wait_seconds > 900 and on (fsid, instance) scoutfs_health_detail{code="archive_wait_long"} == 1
        labels: {severity: warning}
        annotations:
          summary: "a program on {{ $labels.instance }} has waited for {{ $labels.resource }} for {{ $value | humanizeDuration }}"
          description: "Run scoutfs archive status on that host."
      - alert: ScoutFSArchiveFileHealed
        expr: max by (fsid) (scoutfs_health_detail{code="archive_file_healed"}) == 1
        labels: {severity: warning}
        annotations:
          summary: "the archiver has healed files of volume {{ $labels.fsid }} whose online data was damaged"
          description: "Run scoutfs health as root, check the data device, and remove the kept bytes."
      - alert: ScoutFSArchivePolicyInvalid
        expr: |-
          min by (fsid) (scoutfs_archive_policy_valid) == 0
          or max by (fsid) (scoutfs_health_detail{code="archive_policy_faulty"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the policy file of volume {{ $labels.fsid }} is faulty, or switches protection off"
          description: "Run scoutfs archive check, and correct the file."
      - alert: ScoutFSArchiveCopiesDamaged
        expr: max by (fsid) (scoutfs_archive_files{state="damaged"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} files of volume {{ $labels.fsid }} have damaged copies"
          description: "Run scoutfs archive ls to find them, and check the destinations."
      - alert: ScoutFSArchiveCopiesDamaged
        # An agent replaces a damaged copy within seconds, so the rule above can miss a destination that loses data.
        expr: max by (fsid, destination) (increase(scoutfs_archive_copies_verified_total{result="damaged"}[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "copies of volume {{ $labels.fsid }} in {{ $labels.destination }} were found wrong or gone in the last hour"
          description: "Read the agent's log, and check that destination."
      - alert: ScoutFSArchiveRequestWaiting
        expr: |-
          time() - min by (fsid) (scoutfs_archive_oldest_pending_timestamp_seconds) > 6 * 3600
          or max by (fsid) (min_over_time(scoutfs_recalls_waiting[1h])) > 0
            and max by (fsid) (scoutfs_recalls_waiting offset 1h) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "copies of volume {{ $labels.fsid }} are 6 hours late, or programs have waited for recalls for an hour"
          description: "Run scoutfs archive status to see queues and failing destinations."
      - alert: ScoutFSAboveHighWatermark
        expr: |-
          max by (fsid) (1 - scoutfs_device_free_bytes{device="data"} / scoutfs_device_size_bytes)
          > max by (fsid) (scoutfs_archive_watermark_ratio{level="high"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "volume {{ $labels.fsid }} stays above its high watermark"
          description: "Run scoutfs archive status to see whether files are releasable."
      - alert: ScoutFSArchiveTaskOverdue
        expr: |-
          time() - max by (fsid, task) (scoutfs_archive_task_due_timestamp_seconds{task=~"dump|verify"}) > 86400
          or max by (fsid, task) (scoutfs_archive_task_failed{task=~"dump|verify"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.task }} of volume {{ $labels.fsid }} has failed, or is a day late"
          description: "Run scoutfs archive status, and read the agent's log."
      - alert: ScoutFSServerFlapping
        expr: changes(max by (fsid) (scoutfs_quorum_term)[1h:1m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "volume {{ $labels.fsid }} has had elections in {{ $value }} minutes of the last hour"
          description: "Read the logs of the members, and check the network and the metadata device."
