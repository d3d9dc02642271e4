/*
 * Two copies of a database that nothing tells apart, for Spin. Each has its own relay, and neither knows of the other.
 *
 * The rule (machine.Age): an item that has been exposed for the horizon is sent only after a reading of the provider's
 * sums lacks it. It is exposed since its insertion, or since the beginning of the reading that cleared it.
 *
 * weir.pml shows that the workers of one database act like one, so each copy has one worker here, and no tokens. Sizes,
 * mutants and limits are set with -D; see run.sh.
 */
#define LEASE 2                         /* Policy.Lease, in ticks */
#define HORIZON 3                       /* Policy.Horizon, in ticks */
#define SLACK 1
#define WINDOW (HORIZON + LEASE + SLACK) /* how long the provider knows an identifier, in ticks */
#ifndef LAG
#define LAG SLACK                       /* after how many ticks an event is in the sums, at the latest */
#endif

mtype = { pending, leased, accepted, uncertain };

/* The item's row in one copy. Ages stop at the largest value that they are compared with. */
typedef Row {
	mtype state;                        /* 0: the copy isn't made yet */
	byte exposed;                       /* the age of cleared_at, or else of inserted_at */
	byte first;                         /* first_attempt_at: 0 is NULL, else 1 + its age */
	byte lease;                         /* ticks until lease_expires_at */
	byte reading                        /* not a column: 0, or 1 + the age of the relay's reading of the sums */
}
Row row[2];

byte billed;                            /* how often the provider has billed the item */
byte known;                             /* ticks until it forgets the identifier */
byte unseen;                            /* ticks for which its sums may still lack the item */

#ifdef MUTANT_CLEARED_FOR_GOOD
bool cleared[2];
#endif

#ifdef MUTANT_AGE
#define old(c) false
#else
#define old(c) (row[c].exposed >= HORIZON)
#endif
#define runs(x) x = (x > 0 -> x - 1 : 0)

inline pass(c) {
#ifdef MUTANT_CLEARED_FOR_GOOD
	row[c].exposed = (row[c].state != 0 && row[c].exposed < HORIZON && !cleared[c] -> row[c].exposed + 1 : row[c].exposed);
#else
	row[c].exposed = (row[c].state != 0 && row[c].exposed < HORIZON -> row[c].exposed + 1 : row[c].exposed);
#endif
	row[c].first = (row[c].first > 0 && row[c].first <= HORIZON -> row[c].first + 1 : row[c].first);
	row[c].reading = (row[c].reading > 0 && row[c].reading <= HORIZON -> row[c].reading + 1 : row[c].reading);
	runs(row[c].lease)
}

active proctype world() {
	row[0].state = pending;
end:
	do
	:: d_step { pass(0); pass(1); runs(known); runs(unseen); printf("   a tick passes\n") }
	:: d_step {
		row[1].state == 0;
		row[1].state = row[0].state;
		row[1].exposed = row[0].exposed;
		row[1].first = row[0].first;
		row[1].lease = row[0].lease;
#ifdef MUTANT_CLEARED_FOR_GOOD
		cleared[1] = cleared[0];
#endif
		printf("   the database is copied\n")
	}
	od
}

#define claimable(c) (row[c].state == pending || row[c].state == leased && row[c].lease == 0)

/* A worker may stand still at any point, so a relay may also start at any time after its server. */
active [2] proctype worker() {
	byte c = _pid - 1;
	bool taken;
end:
	do
	:: d_step { claimable(c) && row[c].first > HORIZON; row[c].state = uncertain; printf("T4 copy %d: past the horizon\n", c) }
	:: d_step { row[c].state == leased && row[c].lease == 0 && old(c); row[c].state = pending; printf("T3 copy %d: old, handed back\n", c) }
	:: d_step {
		claimable(c) && row[c].first <= HORIZON && !old(c);
		row[c].state = leased;
		row[c].lease = LEASE;
		row[c].first = (row[c].first == 0 -> 1 : row[c].first);
		printf("T1 copy %d claims\n", c)
	};
		if
		:: d_step {
			row[c].lease > 0;
			taken = true;
			if
			:: known == 0 -> billed++; known = WINDOW; unseen = LAG; printf("   the provider bills the item of copy %d\n", c)
			:: else -> printf("   the provider knows the identifier from copy %d\n", c)
			fi;
			assert(billed <= 1) /* P1, ONCE */
		}
		:: printf("   the request of copy %d doesn't arrive\n", c)
		fi;
		if
		:: d_step { taken; taken = false; row[c].state = accepted; row[c].lease = 0; printf("T2 copy %d: accepted\n", c) }
		:: d_step { taken = false; row[c].state = pending; row[c].lease = 0; printf("T3 copy %d: no response\n", c) }
		:: d_step { taken = false; printf("   the worker of copy %d crashes\n", c) }
		fi
	od
}

/* The fence of T13 and T14: a finding says nothing about an item that was cleared after the reading began. */
#define applies(c) (row[c].state == pending && row[c].exposed >= row[c].reading - 1)

/* The time is read, then the provider is asked, then the row is written. Any time may pass in between. */
active [2] proctype reader() {
	byte c = _pid - 3;
	bool lacks;
end:
	do
	:: d_step { row[c].state == pending && old(c); row[c].reading = 1; printf("   copy %d begins a reading\n", c) };
		if
		:: d_step { billed == 0 || unseen > 0; lacks = true; printf("   the sums lack the item, for copy %d\n", c) }
		:: printf("   the sums contain the item or can't tell, for copy %d\n", c)
		fi;
		if
		:: d_step {
			applies(c) && lacks;
#ifdef MUTANT_LATE_CLEARANCE
			row[c].exposed = 0;
#else
			row[c].exposed = row[c].reading - 1;
#endif
#ifdef MUTANT_CLEARED_FOR_GOOD
			cleared[c] = true;
#endif
			row[c].reading = 0;
			lacks = false;
			printf("T13 copy %d: cleared\n", c)
		}
		:: d_step { applies(c) && !lacks; row[c].state = uncertain; row[c].reading = 0; printf("T14 copy %d: uncertain\n", c) }
		:: d_step { row[c].reading = 0; lacks = false; printf("   the finding of copy %d is lost\n", c) }
		fi
	od
}
