//go:build failover

package failover

import (
	"flag"
	"os"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

var seedFlag = flag.Uint64("seed", 1, "seed of the messages, faults and power cuts")

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
