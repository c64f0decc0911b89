//go:build container

package container

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"

	"go.yaml.in/yaml/v3"
)

// An object has those fields of a ConfigMap, a Service and a StatefulSet that the tests act on.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Spec     struct {
		ClusterIP                string `yaml:"clusterIP"`
		PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
		Ports                    []struct{ Port uint16 }

		ServiceName string `yaml:"serviceName"`
		Replicas    int
		Ordinals    struct{ Start int }
		Template    struct{ Spec podSpec }
		Claims      []object `yaml:"volumeClaimTemplates"`
	}
}

type podSpec struct {
	GracePeriod int `yaml:"terminationGracePeriodSeconds"`
	Security    struct {
		User    int `yaml:"runAsUser"`
		Group   int `yaml:"runAsGroup"`
		FSGroup int `yaml:"fsGroup"`
	} `yaml:"securityContext"`
	InitContainers []containerSpec `yaml:"initContainers"`
	Containers     []containerSpec
	Volumes        []volume
}

type containerSpec struct {
	Name string
	Args []string
	Env  []struct {
		Name, Value string
		From        struct {
			Field struct {
				Path string `yaml:"fieldPath"`
			} `yaml:"fieldRef"`
			Secret struct{ Name, Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name   string
		Number uint16 `yaml:"containerPort"`
	}
	Startup   *probe `yaml:"startupProbe"`
	Liveness  *probe `yaml:"livenessProbe"`
	Readiness *probe `yaml:"readinessProbe"`
	Mounts    []struct {
		Name    string
		Path    string `yaml:"mountPath"`
		SubPath string `yaml:"subPath"`
	} `yaml:"volumeMounts"`
}

type probe struct {
	Get struct{ Path, Port string } `yaml:"httpGet"`
}

type volume struct {
	Name      string
	ConfigMap struct{ Name string } `yaml:"configMap"`
	Secret    struct {
		Name string      `yaml:"secretName"`
		Mode fs.FileMode `yaml:"defaultMode"`
	}
}

// A manifest is the objects of one file.
type manifest []object

func readManifest(t *testing.T, name string) (m manifest) {
	t.Helper()
	decoder := yaml.NewDecoder(bytes.NewReader(readFile(t, filepath.Join(repository, "deploy/kubernetes", name))))
	for {
		var o object
		err := decoder.Decode(&o)
		if errors.Is(err, io.EOF) {
			return m
		}
		must(t, err)
		m = append(m, o)
	}
}

func (m manifest) object(t *testing.T, kind, name string) object {
	t.Helper()
	return find(t, m, kind+" "+name, func(o object) bool { return o.Kind == kind && o.Metadata.Name == name })
}

func find[T any](t *testing.T, list []T, description string, match func(T) bool) T {
	t.Helper()
	i := slices.IndexFunc(list, match)
	if i < 0 {
		t.Fatalf("the manifest has no %s", description)
	}
	return list[i]
}
