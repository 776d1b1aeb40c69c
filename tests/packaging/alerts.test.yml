# promtool test rules: what the alerts say about a pair of directors.
rule_files: [../../conf/prometheus/pyvrrp-alerts.yml]
evaluation_interval: 15s
tests:
  - name: both directors are backup, then both are master
    interval: 15s
    input_series:
      - series: 'keepalived_vrrp_state{job="p", instance="a", iname="web", intf="eth0", vrid="60", ip_address="192.0.2.10/24"}'
        values: "2x4 1x8 2x20"
      - series: 'keepalived_vrrp_state{job="p", instance="b", iname="web", intf="eth1", vrid="60", ip_address="192.0.2.10/24"}'
        values: "1x12 2x20"
    alert_rule_test:
      - {eval_time: 1m, alertname: VrrpNoMaster}
      - eval_time: 2m
        alertname: VrrpNoMaster
        exp_alerts:
          - exp_labels: {severity: critical, job: p, iname: web, vrid: "60", ip_address: 192.0.2.10/24}
            exp_annotations:
              summary: "No director is master for 192.0.2.10/24 (web)"
              description: "The virtual address does not answer. Run `pyvrrp show` on each director."
      - {eval_time: 2m, alertname: VrrpTwoMasters}
      - eval_time: 5m
        alertname: VrrpTwoMasters
        exp_alerts:
          - exp_labels: {severity: critical, job: p, iname: web, vrid: "60", ip_address: 192.0.2.10/24}
            exp_annotations:
              summary: "2 directors are master for 192.0.2.10/24 (web)"
              description: "They do not receive or accept each other's advertisements. `pyvrrp show` gives the reason."
  - name: some timers are late
    interval: 1m
    input_series:
      - series: 'pyvrrp_timer_lateness_seconds_count{instance="a", worker="vrrp"}'
        values: "0+600x20 12003+600x20"
      - series: 'pyvrrp_timer_lateness_seconds_bucket{instance="a", worker="vrrp", le="0.5"}'
        values: "0+600x20 12000+600x20"
    alert_rule_test:
      - {eval_time: 19m, alertname: VrrpTimersLate}
      - eval_time: 25m
        alertname: VrrpTimersLate
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, worker: vrrp}
            exp_annotations:
              summary: "Advertisements of a were more than 0.5 s late"
              description: "The machine is overloaded, or was suspended. Another director may take over. Run `top` there."
  - name: the backup has never answered, and the master loses its link
    interval: 1m
    input_series:
      - {series: 'up{job="pyvrrp", instance="a"}', values: "1x20"}
      - {series: 'up{job="pyvrrp", instance="b"}', values: "0x20"}
      - {series: 'keepalived_up{job="pyvrrp", instance="a"}', values: "1x20"}
      - series: 'keepalived_vrrp_state{job="pyvrrp", instance="a", iname="web", vrid="60", ip_address="192.0.2.10/24"}'
        values: "2x9 3x10"
      - {series: 'keepalived_advertisements_received_total{job="pyvrrp", instance="a", iname="web"}', values: "50x20"}
      - {series: 'pyvrrp_vrrp_master_heard{job="pyvrrp", instance="a", iname="web"}', values: "0x9 -1x10"}
    promql_expr_test:
      - {eval_time: 8m, expr: 'ALERTS{severity="critical"}', exp_samples: []}
      - eval_time: 18m
        expr: 'count by (alertname) (ALERTS{severity="critical", alertstate="firing"})'
        exp_samples: [{labels: '{alertname="VrrpNoMaster"}', value: 1}]
  - name: the conntrack table fills up, and gets a higher limit
    interval: 1m
    input_series:
      - series: 'pyvrrp_kernel_table_entries{instance="a", table="conntrack", sysctl="net.netfilter.nf_conntrack_max"}'
        values: "790x9 810x20"
      - series: 'pyvrrp_kernel_table_limit{instance="a", table="conntrack", sysctl="net.netfilter.nf_conntrack_max"}'
        values: "1000x19 4000x10"
    alert_rule_test:
      - {eval_time: 9m, alertname: KernelTableNearlyFull}
      - eval_time: 12m
        alertname: KernelTableNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, table: conntrack, sysctl: net.netfilter.nf_conntrack_max}
            exp_annotations:
              summary: "The table conntrack of a has reached 80 % of its limit"
              description: "At the limit, new clients fail. `pyvrrp doctor` shows how to raise net.netfilter.nf_conntrack_max."
      - {eval_time: 21m, alertname: KernelTableNearlyFull}
  - name: a script and a health check only keep their last results, for the same cause
    interval: 1m
    input_series:
      - series: 'pyvrrp_check_result_kept{instance="a", kind="vrrp_script", name="web", cause="no port is free"}'
        values: "_x5 1x5 stale"
      - series: 'pyvrrp_check_result_kept{instance="a", kind="TCP_CHECK", name="10.0.0.2:80", cause="no port is free"}'
        values: "_x5 1x5 stale"
    alert_rule_test:
      - {eval_time: 5m, alertname: CheckResultOnlyKept}
      - eval_time: 7m
        alertname: CheckResultOnlyKept
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, cause: no port is free}
            exp_annotations:
              summary: "Checks on a get no new results: no port is free"
              description: "Their last results count, even if a service is dead. `pyvrrp show` names the checks."
      - {eval_time: 12m, alertname: CheckResultOnlyKept}
