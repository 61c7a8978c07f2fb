// Preloaded into a process: counts its use of glibc's allocator, of memcmp and memcpy, and of clocks, in the file
// that COUNTER_FILE names. It ends a process that takes more than LIVE_BYTES_MAX.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define LIVE_BYTES_MAX (2L << 30)
// A call is one step, and so is each further cache line.
#define STEP_BYTES 64
#define UNREPORTED_STEPS_MAX 256

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_realloc(void *, size_t);
void *__libc_memalign(size_t, size_t), __libc_free(void *);

// counter.py has the same layout.
static struct {
    atomic_long allocations, allocated_bytes, steps, live_bytes, peak_bytes, clock_readings;
} early, *counts = &early;

__attribute__((constructor)) static void map_counts(void) {
    int file = open(getenv("COUNTER_FILE"), O_RDWR);
    counts = mmap(NULL, sizeof early, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (counts == MAP_FAILED) abort();
    close(file);
}

static void *counted(void *block, long old_bytes) {
    if (!block) return NULL;
    long added = (long)malloc_usable_size(block) - old_bytes;
    counts->allocations++;
    if (added > 0) counts->allocated_bytes += added;
    long live = counts->live_bytes += added;
    long peak = counts->peak_bytes;
    while (live > peak && !atomic_compare_exchange_weak(&counts->peak_bytes, &peak, live)) {}
    if (live > LIVE_BYTES_MAX) _exit(ENOMEM);
    return block;
}

void *malloc(size_t bytes) { return counted(__libc_malloc(bytes), 0); }

void *calloc(size_t count, size_t bytes) { return counted(__libc_calloc(count, bytes), 0); }

void *aligned_alloc(size_t alignment, size_t bytes) { return counted(__libc_memalign(alignment, bytes), 0); }

int posix_memalign(void **block, size_t alignment, size_t bytes) {
    *block = aligned_alloc(alignment, bytes);
    return *block ? 0 : ENOMEM;
}

void *realloc(void *block, size_t bytes) {
    long old_bytes = malloc_usable_size(block);
    return counted(__libc_realloc(block, bytes), old_bytes);
}

void free(void *block) {
    counts->live_bytes -= malloc_usable_size(block);
    __libc_free(block);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static __typeof__(clock_gettime) *_Atomic original;
    if (!original) original = dlsym(RTLD_NEXT, "clock_gettime");
    counts->clock_readings++;
    return original(clock, time);
}

static void step(size_t bytes) {
    static __thread __attribute__((tls_model("initial-exec"))) long unreported;
    unreported += 1 + bytes / STEP_BYTES;
    if (unreported < UNREPORTED_STEPS_MAX) return;
    counts->steps += unreported;
    unreported = 0;
}

#define STEPPING(Result, name, First) \
    Result name(First first, const void *second, size_t bytes) { \
        static __typeof__(name) *_Atomic original; \
        if (!original) original = dlsym(RTLD_NEXT, #name); \
        step(bytes); \
        return original(first, second, bytes); \
    }

STEPPING(int, memcmp, const void *)
STEPPING(int, bcmp, const void *)
STEPPING(void *, memcpy, void *)
STEPPING(void *, memmove, void *)
