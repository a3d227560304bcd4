# For Prometheus: rule_files. Each machine tells the same, so one that answers is enough.
groups:
  - name: hotspare
    rules:
      - alert: HotspareDown
        expr: min by (cluster, group) (hotspare_grade) == 2
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.cluster }} runs nowhere"
          description: "`hotspare status` on any of its machines says why, and what to type."
      - alert: HotspareUnprotected
        expr: min by (cluster, group) (hotspare_grade) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.cluster }} runs with less protection"
          description: "`hotspare status` on any of its machines says why, and what to type."
      - alert: HotspareMoved
        expr: max by (cluster, group) (time() - hotspare_last_move_timestamp_seconds) < 300
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.group }} of {{ $labels.cluster }} has moved"
          description: "`hotspare events` tells the story."
      - alert: HotspareUnwell
        expr: max by (cluster, node) (hotspare_health) == 2
        labels: { severity: warning }
        annotations:
          summary: "something is bad on {{ $labels.node }} of {{ $labels.cluster }}"
          description: "`hotspare health` there says what, and what to type."
      - alert: HotspareLinkSilent
        expr: max by (cluster, node) (hotspare_links_silent) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "a way to {{ $labels.node }} of {{ $labels.cluster }} is silent"
