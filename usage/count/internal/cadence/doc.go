// Package cadence decides when a relay runs its next aggregation pass.
//
// A Planner has no database and no clock. Its caller tells it what has happened and when, and gets the next Step. No
// decision changes a sum: usage that one pass leaves is counted by the next.
//
// # Rules
//
// An early meter is one whose setting every is under a minute.
//
//	when                                               then
//	-------------------------------------------------  -------------------------------------------------------------
//	an interval has passed                             a tick
//	a poll finds new WAL after an idle interval        a tick at once
//	at a tick, the WAL stands still and nothing is due no statement
//	  but transactions were running                    ask again after 1, 2, 4 … intervals, and at least each minute
//	at a tick, the latest pass had found nothing       a glance, and a pass only if that finds work
//	at any other tick                                  a pass, and before every fifth a probe for an old snapshot
//	a snapshot has outlasted 12 passes                 it is old: ticks leave out their pass, for up to 45 s
//	  but a flush waits, or a period ends              a pass
//	a pass has left a backlog                          another pass at once
//	a pass has counted rows, or has failed             a pass at the next tick, wherever the WAL stands
//	with an early meter, a pass has written            all relays rest as long as it took; a tick an interval later
//	with an early meter, a pass has met another        a tick a quarter of an interval later
package cadence
