package doctor

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

func TestDoctorDoesNotAdviseItself(t *testing.T) {
	d := &Doctor{Config: &config.Config{}, Among: true}
	found := d.Examine(t.Context(), pgerr.Locked("could not obtain lock"))
	if len(found) != 1 || found[0].Fix == "" || strings.Contains(found[0].Fix, "weir doctor") {
		t.Errorf("want one finding whose fix doesn't lead back to weir doctor, got %+v", found)
	}
}
