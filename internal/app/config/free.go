package config

import (
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/core/freeusage"
)

func (c *Config) validateFree(wrong *setting.Problems) {
	err := freeusage.Answers(c.Usage.Unbilled.Free).Validate()
	wrong.Check(err == nil, "usage.unbilled.free", "%v", err)
}
