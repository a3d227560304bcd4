# Add this file to rule_files in Prometheus. Every node reports the state of the whole cluster.
groups:
  - name: hotspare
    rules:
      - alert: HotspareDown
        expr: min by (cluster, group) (hotspare_grade) == 2
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "Group {{ $labels.group }} of cluster {{ $labels.cluster }} is down"
          description: "Run `hotspare status` on any node for the reason and the suggested action."
      # A failed scrape ends a node's series, so no other rule fires when all nodes are gone.
      - alert: HotspareClusterUnreachable
        # Locks have no hotspare_grade.
        expr: >-
          count by (cluster) (last_over_time(hotspare_node_grade[7d]) or last_over_time(hotspare_grade[7d]))
          unless count by (cluster) (hotspare_node_grade or hotspare_grade)
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "No node of cluster {{ $labels.cluster }} is reporting metrics"
          description: "Check the nodes' power and network, and hotspare-metrics.socket. The alert expires after seven days."
      - alert: HotspareUnprotected
        expr: min by (cluster, group) (hotspare_grade) >= 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Group {{ $labels.group }} of cluster {{ $labels.cluster }} is degraded"
          description: "Run `hotspare status` on any node for the reason and the suggested action."
      # Some faults are visible on one node only.
      - alert: HotspareNodeDegraded
        expr: max by (cluster, node) (hotspare_node_grade) > 0 unless on (cluster) min by (cluster, group) (hotspare_grade) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} of cluster {{ $labels.cluster }} reports a fault"
          description: "Run `hotspare status` on that node for the reason and the suggested action."
      - alert: HotspareMoved
        expr: max by (cluster, group) (time() - hotspare_last_move_timestamp_seconds) < 300
        labels: { severity: info }
        annotations:
          summary: "Group {{ $labels.group }} of cluster {{ $labels.cluster }} has a new primary"
          description: "Run `hotspare timeline {{ $labels.group }}` for details."
      - alert: HotspareUnwell
        expr: max by (cluster, node) (hotspare_health) == 2
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.node }} of cluster {{ $labels.cluster }} failed a health check"
          description: "Run `hotspare health` on that node for the findings and suggested actions."
      - alert: HotspareLinkSilent
        expr: max by (cluster, node) (hotspare_links_silent) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A link to node {{ $labels.node }} of cluster {{ $labels.cluster }} is down"
      - alert: HotspareVolumeAlmostFull
        expr: max by (cluster, volume) (hotspare_volume_used_bytes / hotspare_volume_size_bytes) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Volume {{ $labels.volume }} of cluster {{ $labels.cluster }} is almost full"
          description: "Free some space, or grow it with `hotspare volume grow`."
      - alert: HotspareBackupOverdue
        expr: >-
          time() - max by (cluster, volume) (hotspare_volume_last_backup_timestamp_seconds)
          > 2 * max by (cluster, volume) (hotspare_volume_backup_interval_seconds)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The backup of volume {{ $labels.volume }} of cluster {{ $labels.cluster }} is overdue"
          description: "Run `hotspare volume list` and `hotspare status` on a candidate."
