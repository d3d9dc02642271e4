package problem

// Topic says where the outputs file the cases of a kind, and where they send the reader. Without one, that is the
// case's item or lane.
type Topic struct {
	// Check is the name of weir doctor's check, on which scripts rely. Defaults to "lanes".
	Check string
	// Command shows more, with LANE for the case's lane. In the console, Button leads to Path.
	Command, Button, Path string
}

// The topics.
var (
	Relays = Topic{Check: "relays"}
	Copies = Topic{Check: "copy"}
	Slots  = Topic{Check: "slots"}
	Audits = Topic{Check: "audits"}
	Bills  = Topic{Check: "bills"}
	Health = Topic{Check: "health"}
	Gaps   = Topic{Check: "not verified"}

	Controls = Topic{Button: "Open the controls", Path: "/controls"}
	Items    = Topic{Command: "weir list --lane LANE"}
	Queue    = Topic{Check: "bills", Command: "weir queue", Button: "Open the queue", Path: "/queue"}
)

// Declare adds a kind of this topic to the catalogue.
func (t Topic) Declare(k Kind) *Kind {
	k.Topic = t
	return Declare(k)
}
