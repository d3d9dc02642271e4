package outboxtable

import (
	"encoding/json"
	"fmt"
	"slices"
)

// Unapplied names the settings by which e asks for an item that an applied entry wouldn't make, such as items.tokens.
// applied is the column settings of weir.outbox_tables. An applied entry may have further items, another order and
// another mark.
func (e Entry) Unapplied(applied []byte) ([]string, error) {
	var have stored
	if err := json.Unmarshal(applied, &have); err != nil {
		return nil, fmt.Errorf("read the applied settings: %w", err)
	}
	want := e.stored()
	var lacking []string
	check := func(setting string, isApplied bool) {
		if !isApplied {
			lacking = append(lacking, setting)
		}
	}
	check("table", have.Table == want.Table)
	check("pending", have.Pending == want.Pending) // a wider one may take the rows of another entry
	check("key", have.Key == want.Key)
	check("key_version", have.KeyVersion >= want.KeyVersion)
	check("time_zone", have.TimeZone == want.TimeZone)
	for _, item := range want.Items {
		check("items."+item.Name, slices.ContainsFunc(have.Items, item.isMadeBy))
	}
	return lacking, nil
}

// isMadeBy reports whether an applied item gives each of want's rows the identity and the payload that want would.
func (want storedItem) isMadeBy(have storedItem) bool {
	return have.Name == want.Name &&
		have.Lane == want.Lane &&
		(have.Where == want.Where || have.Where == "true") &&
		have.Payload == want.Payload &&
		have.TenantKey == want.TenantKey &&
		have.SubjectKind == want.SubjectKind &&
		have.SubjectRef == want.SubjectRef &&
		have.MappingVersion == want.MappingVersion &&
		have.DestinationAccount == want.DestinationAccount &&
		(have.Mode == want.Mode || have.OwnMode == want.Mode)
}
