/* Reads relabeling rules from YAML. */
#ifndef TIDE_RELABEL_YAML_H
#define TIDE_RELABEL_YAML_H

#include "tide/codec/yaml.h"
#include "tide/relabel/relabel.h"

/* Reads one rule without checking it. `out` is a struct tide_relabel_rule. */
tide_yaml_reader tide_yaml_relabel_rule;
/* Reads and compiles a list. `out` is a struct tide_relabel *, which the caller frees. It stays as
 * it is if the list is empty. */
tide_yaml_reader tide_yaml_relabel;

#endif
