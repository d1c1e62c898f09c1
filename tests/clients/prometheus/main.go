// Runs Prometheus' discovery of Nomad services, and writes the targets to a file for file_sd_configs.
//
// Debian builds Prometheus without this discovery, and the version of conda-forge is older than it.
//
// The arguments are an entry of nomad_sd_configs, as YAML, and the path of the file.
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
	"github.com/prometheus/prometheus/discovery/nomad"
	"github.com/prometheus/prometheus/discovery/targetgroup"
	"go.yaml.in/yaml/v2"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: discovery CONFIGURATION FILE")
	}
	var config nomad.SDConfig
	must(yaml.UnmarshalStrict([]byte(os.Args[1]), &config))
	registry := prometheus.NewRegistry()
	discoverer, err := config.NewDiscoverer(discovery.DiscovererOptions{
		Logger:  slog.Default(),
		Metrics: config.NewDiscovererMetrics(registry, discovery.NewRefreshMetrics(registry)),
	})
	must(err)
	updates := make(chan []*targetgroup.Group)
	go discoverer.Run(context.Background(), updates)
	for groups := range updates {
		write(os.Args[2], groups)
	}
}

// write replaces the file at once. Its format has labels only for groups, so each target is a group.
func write(path string, groups []*targetgroup.Group) {
	entries := []map[string]any{}
	for _, group := range groups {
		for _, labels := range group.Targets {
			addresses := []model.LabelValue{labels[model.AddressLabel]}
			entries = append(entries, map[string]any{"targets": addresses, "labels": labels})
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
