package evidence

import (
	"encoding/json"
	"testing"
)

// No response causes a panic or a negative count.
func FuzzErrorReport(f *testing.F) {
	f.Add(`{"id": "evt_1", "data": {"reason": {"error_count": -1, "error_types": [{"error_count": "x", "sample_errors": [{"request": {"identifier": "weir_-"}}]}]}}}`)
	f.Add(`{"related_object": {"id": 1}}`)
	f.Add(`{"data": {"validation_start": "yesterday"}}`)
	f.Fuzz(func(t *testing.T, text string) {
		var body eventBody
		if json.Unmarshal([]byte(text), &body) != nil {
			return
		}
		for _, e := range body.report().Errors {
			if e.Count < 0 || e.Code == "" {
				t.Errorf("%s: %+v", text, e)
			}
		}
	})
}
