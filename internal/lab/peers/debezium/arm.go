package main

// The destinations.
const (
	webhook = "webhook"
	kafka   = "kafka"
)

// arm is a relay with its settings and its destination.
type arm struct {
	destination string
	name        string
	debezium    bool
	river       bool
	tuned       bool
	plain       bool // producers insert into the plain table, not into weir.outbox
	ordered     bool // each tenant's items must first arrive in their order
}

// allArms has the tuned Debezium amid weir's arms, so that the figures of a ratio are close in time.
func allArms() []arm {
	var arms []arm
	for _, to := range []string{webhook, kafka} {
		arms = append(arms,
			arm{destination: to, name: "weir"},
			arm{destination: to, name: "weir-ordered", ordered: true},
			tunedDebezium(to),
			arm{destination: to, name: "weir-plain", plain: true},
			arm{destination: to, name: "weir-plain-ordered", plain: true, ordered: true},
			arm{destination: to, name: "debezium-default", debezium: true, plain: true, ordered: to == kafka},
		)
	}
	return append(arms, arm{destination: webhook, name: "river-tuned", river: true})
}

func tunedDebezium(to string) arm {
	return arm{destination: to, name: "debezium-tuned", debezium: true, tuned: true, plain: true, ordered: to == kafka}
}

func (a arm) String() string { return a.destination + "/" + a.name }

func (a arm) isWeir() bool { return !a.debezium && !a.river }

func (a arm) needsJava() bool { return a.debezium || a.destination == kafka }
