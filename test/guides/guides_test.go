//go:build system

package guides

import (
	"os"
	"testing"

	"github.com/sluicemq/sluice/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
