#include "kinds_private.h"

#include "tide/ruler/ruler.h"

#define V1 "/apis/monitoring.coreos.com/v1"

const struct tide__kind_names tide__object_kinds[TIDE__KINDS] = {
    [TIDE__SERVICE_MONITOR] = {"ServiceMonitor", V1, "servicemonitors", "serviceMonitor/",
                               "serviceMonitorSelector", "serviceMonitorNamespaceSelector"},
    [TIDE__POD_MONITOR] = {"PodMonitor", V1, "podmonitors", "podMonitor/", "podMonitorSelector",
                           "podMonitorNamespaceSelector"},
    [TIDE__PROBE] = {"Probe", V1, "probes", "probe/", "probeSelector", "probeNamespaceSelector"},
    [TIDE__SCRAPE_CONFIG] = {"ScrapeConfig", V1 "alpha1", "scrapeconfigs", "scrapeConfig/",
                             "scrapeConfigSelector", "scrapeConfigNamespaceSelector"},
    [TIDE__PROMETHEUS_RULE] = {"PrometheusRule", V1, "prometheusrules", TIDE_RULER_OPERATOR_PREFIX,
                               "ruleSelector", "ruleNamespaceSelector"},
};
