// Package night gives tests a bad night to repair: a real relay, a real Postgres and Stripe's sandbox, with seven
// troubles at once. The troubles come from outside, as they would; nothing here changes an item.
//
//	trouble           what stands                                           outside of weir   then
//	provider outage   lane stripe_eu is paused, with 8 items                EndOutage         nothing
//	wrong mapping     12 items of t_mapped: feature_unmapped                CorrectMapping    requeue
//	deleted customer  3 items of t_gone: customer_not_found                                   abandon
//	uncertain items   Stripe has that of t_arrived, and not that of t_lost                    recover
//	drift             Stripe has 40 more for cus_import on tokens                             acknowledge
//	stopped line      lane orders, behind t_new's item: customer_not_found  CreateCustomer    requeue
//	held meter        raw usage of seats: unknown_meter                     MendMeter         nothing
//
// Check then compares the items and Stripe's ledger with what should have been billed.
package night
