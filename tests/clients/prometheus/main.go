// Runs Prometheus' discovery of Nomad's or Consul's services, and writes the targets to a file for file_sd_configs.
//
// Debian builds Prometheus without these discoveries, and the version of conda-forge is older than the one for Nomad.
//
// The arguments are nomad or consul, an entry of nomad_sd_configs or consul_sd_configs as YAML, and the path of the file.
package main

import (
	"context"
	"encoding/json"
	"log"
	"log/slog"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/discovery"
	"github.com/prometheus/prometheus/discovery/consul"
	"github.com/prometheus/prometheus/discovery/nomad"
	"github.com/prometheus/prometheus/discovery/targetgroup"
	"go.yaml.in/yaml/v2"
)

func main() {
	kinds := map[string]discovery.Config{"nomad": &nomad.SDConfig{}, "consul": &consul.SDConfig{}}
	if len(os.Args) != 4 || kinds[os.Args[1]] == nil {
		log.Fatal("usage: discovery nomad|consul CONFIGURATION FILE")
	}
	config := kinds[os.Args[1]]
	must(yaml.UnmarshalStrict([]byte(os.Args[2]), config))
	registry := prometheus.NewRegistry()
	discoverer, err := config.NewDiscoverer(discovery.DiscovererOptions{
		Logger:  slog.Default(),
		Metrics: config.NewDiscovererMetrics(registry, discovery.NewRefreshMetrics(registry)),
	})
	must(err)
	updates := make(chan []*targetgroup.Group)
	go discoverer.Run(context.Background(), updates)
	// An update replaces the groups of the sources that it names.
	sources := map[string]*targetgroup.Group{}
	for groups := range updates {
		for _, group := range groups {
			sources[group.Source] = group
		}
		write(os.Args[3], sources)
	}
}

// write replaces the file at once. Its format has labels only for groups, so each target is a group.
func write(path string, groups map[string]*targetgroup.Group) {
	entries := []map[string]any{}
	for _, group := range groups {
		for _, labels := range group.Targets {
			addresses := []model.LabelValue{labels[model.AddressLabel]}
			entries = append(entries, map[string]any{"targets": addresses, "labels": group.Labels.Merge(labels)})
		}
	}
	text, err := json.Marshal(entries)
	must(err)
	must(os.WriteFile(path+".new", text, 0o644))
	must(os.Rename(path+".new", path))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
