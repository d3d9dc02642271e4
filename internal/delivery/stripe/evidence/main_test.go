package evidence

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/loopback"
)

func TestMain(m *testing.M) {
	loopback.Only()
	m.Run()
}
