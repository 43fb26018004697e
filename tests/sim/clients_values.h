/*
 * clients_values.h - clients that write values, also under locks that they lost long ago.
 */
#ifndef CALLSIGN_TESTS_SIM_CLIENTS_VALUES_H
#define CALLSIGN_TESTS_SIM_CLIENTS_VALUES_H

struct client_call;

/* Fills in a batch with values, and often with a guard. Guarded batches are also delayed and
 * duplicated. */
void clients_values_fill_write(struct client_call *c);

/* Turns the read of a name into that of a value, or into a list of values. */
void clients_values_fill_read(struct client_call *c);

/* Compares the answer to a successful read with the model. */
void clients_values_judge_read(const struct client_call *c);

#endif
