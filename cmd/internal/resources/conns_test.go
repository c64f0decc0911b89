package resources

import (
	"math"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestConnectionsFollowTheMemory(t *testing.T) {
	const unknown = math.MaxInt64
	host := ReadHostMemory(fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:        1953125 kB\nMemFree: 1 kB\n")}})
	for _, tt := range []struct {
		cgroup, host int64
		want         int
	}{
		{unknown, host, 49_180},
		{2e9, 64e9, 49_180},
		{384 << 20, host, 7819},
		{84 << 20, host, minTunnels},
		{unknown, ReadHostMemory(fstest.MapFS{}), 0},
	} {
		w := Workload{NameServer: true, Broker: true, Gateway: true, BrokerMaxMessage: 4 << 20}
		budget, restore, err := LimitMemory(w, func(string) (string, bool) { return "", false }, CgroupLimit{Bytes: tt.cgroup}, tt.host, new(atomic.Bool))
		if err != nil {
			t.Fatal(err)
		}
		restore()
		if budget.Core.Conns() != tt.want {
			t.Errorf("%+v: got %d", tt, budget.Core.Conns())
		}
	}
}

func TestTunnelsLeaveTheBudgetOfGOMEMLIMIT(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(840 << 20))
	budget, _, err := LimitMemory(Workload{Broker: true}, func(string) (string, bool) { return "840MiB", true }, noCgroupLimit, 64e9, new(atomic.Bool))
	if err != nil || budget.Core.Conns() != 10_053 {
		t.Errorf("got %d and %v", budget.Core.Conns(), err)
	}
}

func TestAGatewayGetsMoreHeadroomOnlyWithinItsHost(t *testing.T) {
	limit := gatewayMemoryLimit(1400)
	for live, want := range map[int64]int64{10: 100, 66: 100, 80: 148, 800: 1300, 1000: 1400, 2000: memoryLimit(100, 2000)} {
		if got := limit(100, live); got != want {
			t.Errorf("%d live bytes: got %d, want %d", live, got, want)
		}
	}
}

func TestARefusalIsAProblemForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := DefaultBudgets(Workload{Broker: true})
		for limit, want := range map[int]string{0: "LimitNOFILE", 9557: "MemoryMax"} {
			if problems := budget.Problems(); len(problems) != 0 {
				t.Errorf("without a recent refusal: %+v", problems)
			}
			budget.Core.Refuse(limit)
			time.Sleep(refusalShown - time.Second)
			if problems := budget.Problems(); len(problems) != 1 || !strings.Contains(problems[0].Fix, want) {
				t.Errorf("got %+v, want a fix with %s", problems, want)
			}
			time.Sleep(time.Second)
		}
	})
}
