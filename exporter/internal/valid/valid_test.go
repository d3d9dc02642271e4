package valid

import "testing"

func TestOnlyPlainTrafficToOtherMachinesIsDoubtful(t *testing.T) {
	for address, want := range map[string]int{"http://example.com": 1, "https://example.com": 0, "http://127.0.0.1:1": 0, "": 0} {
		var doubts Problems
		doubts.Encrypted("url", address, "http", "items are")
		if len(doubts.Problems) != want {
			t.Errorf("%q: got %v", address, doubts.Err())
		}
	}
}
