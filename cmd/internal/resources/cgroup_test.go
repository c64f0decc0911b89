package resources

import (
	"math"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
)

const (
	mountV1 = "40 36 0:36 / /cg/memory rw - cgroup cgroup rw,memory\n37 36 0:33 / /cg/cpu rw - cgroup cgroup rw,cpu\n"
	mountV2 = "46 36 0:42 / /cg rw shared:9 - cgroup2 cgroup2 rw\n"
)

func cgroupFiles(groups, mounts string, files map[string]string) fstest.MapFS {
	root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(groups)}, "proc/self/mountinfo": {Data: []byte(mounts)}}
	for name, text := range files {
		root[name] = &fstest.MapFile{Data: []byte(text + "\n")}
	}
	return root
}

func TestReadCgroupLimit(t *testing.T) {
	type files = map[string]string
	for name, tt := range map[string]struct {
		groups, mounts string
		files          files
		want           CgroupLimit
	}{
		"no cgroups":  {"", "", nil, noCgroupLimit},
		"no limit":    {"0::/a\n", mountV2, files{"cg/a/memory.max": "max", "cg/a/memory.stat": "anon 5"}, noCgroupLimit},
		"namespace":   {"0::/\n", mountV2, files{"cg/memory.max": "7"}, CgroupLimit{7, "/cg/memory.max"}},
		"high":        {"0::/a\n", mountV2, files{"cg/a/memory.max": "7", "cg/a/memory.high": "5"}, CgroupLimit{5, "/cg/a/memory.high"}},
		"ancestor":    {"0::/a/b:c\n", mountV2, files{"cg/a/b:c/memory.max": "7", "cg/a/memory.max": "6", "cg/z/memory.max": "1"}, CgroupLimit{6, "/cg/a/memory.max"}},
		"outside":     {"0::/../a\n", mountV2, files{"cg/memory.max": "7"}, noCgroupLimit},
		"version 1":   {"4:memory:/a\n1:cpu:/z\n0::/\n", mountV1, files{"cg/memory/a/memory.limit_in_bytes": "7"}, CgroupLimit{7, "/cg/memory/a/memory.limit_in_bytes"}},
		"hidden root": {"4:memory:/\n", mountV1, files{"cg/memory/memory.stat": "rss 1\nhierarchical_memory_limit 7"}, CgroupLimit{7, "/cg/memory/memory.stat"}},
		"mounted part": {
			"4:cpu,memory:/docker/x\n", `1 2 0:3 /docker/x /c\040g ro - cgroup cgroup rw,cpu,memory`,
			files{"c g/memory.limit_in_bytes": "7"}, CgroupLimit{7, "/c g/memory.limit_in_bytes"},
		},
	} {
		if got := ReadCgroupLimit(cgroupFiles(tt.groups, tt.mounts, tt.files)); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

func FuzzReadCgroupLimit(f *testing.F) {
	f.Add("4:memory:/a\n0::/\n", mountV1+mountV2, "7")
	f.Fuzz(func(t *testing.T, groups, mounts, limit string) {
		got := ReadCgroupLimit(cgroupFiles(groups, mounts, map[string]string{"cg/memory.max": limit}))
		if got != noCgroupLimit && got.File == "" {
			t.Errorf("%v has no file", got)
		}
	})
}

func TestCgroupSizesTheMemory(t *testing.T) {
	const mib = 1 << 20
	unset := func(string) (string, bool) { return "", false }
	for _, tt := range []struct {
		role                   string
		cgroup, limit, request int64 // MiB
		wantErr                string
	}{
		{role: "sidecar", cgroup: 512, limit: 84, request: 51},
		{role: "sidecar", cgroup: 64, limit: 48, request: 30},
		{role: "broker", cgroup: 84, limit: 68, request: 30},
		{role: "namesrv", cgroup: 32, limit: 16, request: 10},
		{role: "sidecar", cgroup: 63, wantErr: "63 MiB (memory.max) is too small: sidecar needs 64 MiB"},
		{role: "broker", cgroup: 0, wantErr: "broker needs 84 MiB"},
	} {
		w := workloadOf(tt.role)
		w.BrokerMaxMessage, w.SidecarMaxMessage = 4*mib, 4*mib
		budget, restore, err := LimitMemory(w, unset, CgroupLimit{tt.cgroup * mib, "memory.max"}, math.MaxInt64, new(atomic.Bool))
		if err != nil {
			if tt.wantErr == "" || !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("%+v: %v", tt, err)
			}
			continue
		}
		limit := debug.SetMemoryLimit(-1) // other tests' live memory may have raised it
		restore()
		if limit < tt.limit*mib || limit > (tt.cgroup-16)*mib || tt.wantErr != "" {
			t.Errorf("%+v: a limit of %d MiB", tt, limit/mib)
		}
		if size := int(tt.request * mib); budget.Core.CheckRequest(size) != nil || budget.Core.CheckRequest(size+1) == nil {
			t.Errorf("%+v: %v", tt, budget.Core.CheckRequest(size))
		}
	}
}

func TestGOMEMLIMITOverridesTheCgroup(t *testing.T) {
	set := func(string) (string, bool) { return "20MiB", true }
	if _, _, err := LimitMemory(workloadOf("sidecar"), set, CgroupLimit{Bytes: 1}, math.MaxInt64, new(atomic.Bool)); err != nil {
		t.Error(err)
	}
}
