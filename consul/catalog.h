/*
 * catalog.h - the handlers of the routes that read the services of all gateways. They can block,
 * and do not use `data`.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_CATALOG_H
#define CALLSIGN_CONSUL_CATALOG_H

struct task;

void catalog_get_services(struct task *t, void *data); /* catalog/services */
void catalog_get_service(struct task *t, void *data);  /* catalog/service/NAME */
void catalog_get_health(struct task *t, void *data);   /* health/service/NAME */
void catalog_get_checks(struct task *t, void *data);   /* health/checks/NAME */

#endif
