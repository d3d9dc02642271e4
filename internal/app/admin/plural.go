package admin

import (
	"strconv"

	"github.com/weir-relay/weir/internal/base/units"
)

// agreeing writes a count with the words that agree with it.
func agreeing(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return units.Thousands(strconv.FormatInt(n, 10)) + " " + many
}
