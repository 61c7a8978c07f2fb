// Tells when the machine itself stood still while something was measured: a virtual machine's host had taken its cores.
//
// One thread on each core, which goes before everything else there, wakes every 2 ms and looks at the clock. The kernel keeps
// it waiting for a millisecond or two at times; what is 5 ms late or more was kept by nobody inside.
//
// Runs until its standard input ends, and prints the core, start and end of each stall, in Unix time.
// Needs root or an `rtprio`.

#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PERIOD_NS = 2000000, STALL_NS = 5000000, SECOND_NS = 1000000000 };

struct core {
    pthread_t thread;
    int number;
};

static atomic_int is_over;

static void fail(const char *what, int error) {
    fprintf(stderr, "stalls: %s: %s\n", what, strerror(error));
    exit(1);
}

static long long now_ns(clockid_t clock) {
    struct timespec time;
    clock_gettime(clock, &time);
    return (long long)time.tv_sec * SECOND_NS + time.tv_nsec;
}

static void *watch(void *argument) {
    struct core *core = argument;
    long long due = now_ns(CLOCK_MONOTONIC);
    while (!is_over) {
        due += PERIOD_NS;
        struct timespec at = {.tv_sec = due / SECOND_NS, .tv_nsec = due % SECOND_NS};
        int error = clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &at, NULL);
        if (error) fail("clock_nanosleep", error);
        long long now = now_ns(CLOCK_MONOTONIC), late = now - due;
        if (late >= STALL_NS) {
            long long end = now_ns(CLOCK_REALTIME);
            printf("%d %.6f %.6f\n", core->number, (end - late) / 1e9, end / 1e9);
        }
        if (late >= PERIOD_NS) due = now;
    }
    return NULL;
}

int main(void) {
    cpu_set_t allowed;
    if (sched_getaffinity(0, sizeof allowed, &allowed)) fail("sched_getaffinity", errno);
    struct core cores[CPU_SETSIZE] = {0};
    int count = 0;
    for (int number = 0; number < CPU_SETSIZE; number++) {
        if (!CPU_ISSET(number, &allowed)) continue;
        struct core *core = &cores[count++];
        core->number = number;
        pthread_attr_t attributes;
        cpu_set_t only;
        CPU_ZERO(&only);
        CPU_SET(number, &only);
        pthread_attr_init(&attributes);
        pthread_attr_setaffinity_np(&attributes, sizeof only, &only);
        pthread_attr_setinheritsched(&attributes, PTHREAD_EXPLICIT_SCHED);
        pthread_attr_setschedpolicy(&attributes, SCHED_FIFO);
        pthread_attr_setschedparam(&attributes, &(struct sched_param){.sched_priority = sched_get_priority_max(SCHED_FIFO)});
        int error = pthread_create(&core->thread, &attributes, watch, core);
        if (error) fail("a thread that goes first (this needs root or an rtprio)", error);
    }
    for (char byte; read(0, &byte, 1) > 0;) {}
    is_over = 1;
    for (struct core *core = cores; core < cores + count; core++) pthread_join(core->thread, NULL);
    return 0;
}
