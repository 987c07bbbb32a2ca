/* Preloaded into a node and its children: slows their clocks, and shows them the node's number of cores.
 *
 * SPEEDUP_CLOCK holds the three fields of SlowClock (slow_clock.py). Monotonic clocks are divided by the factor, so all
 * processes agree on them. CPU-time clocks stay as they are: a limited core computes for one second per slowed second.
 * SPEEDUP_CORES is optional. Needs 64-bit Linux with glibc 2.33 or later.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S 1000000000L
#define UPTIME_MAX_S 1000000000L /* a later deadline is a date, not a time since boot */
/* The C library's own version of a function. */
#define REAL(name) ({ static __typeof__(name) *real; if (!real) real = dlsym(RTLD_NEXT, #name); real; })

typedef __int128 nanoseconds;
static long real_origin_ns, slow_origin_ns, factor_percent, cores;

/* Other libraries may read a clock before this constructor has run, so each conversion calls it too. */
__attribute__((constructor)) static void configure(void) {
    if (factor_percent) return;
    const char *clock = getenv("SPEEDUP_CLOCK");
    if (!clock || sscanf(clock, "%ld %ld %ld", &real_origin_ns, &slow_origin_ns, &factor_percent) != 3) {
        fputs("slow_clock: SPEEDUP_CLOCK is missing or invalid\n", stderr);
        abort();
    }
    const char *count = getenv("SPEEDUP_CORES");
    cores = count ? atol(count) : 0;
}

/* ---- conversions ---- */

static nanoseconds to_ns(const struct timespec *time) { return (nanoseconds)time->tv_sec * NS_PER_S + time->tv_nsec; }

static struct timespec to_timespec(nanoseconds ns) {
    if (ns < 0) ns = 0;
    long bounded = ns > LONG_MAX ? LONG_MAX : ns;
    return (struct timespec){bounded / NS_PER_S, bounded % NS_PER_S};
}

static nanoseconds stretch(nanoseconds duration) {
    configure();
    return (duration * factor_percent + 99) / 100;
}

static int stretch_ms(int timeout) {
    if (timeout <= 0) return timeout;
    return stretch(timeout) > INT_MAX ? INT_MAX : stretch(timeout);
}

static int is_date(clockid_t clock) { return clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE; }

static int is_cpu_time(clockid_t clock) {
    return clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
}

static struct timespec to_slow(clockid_t clock, const struct timespec *real) {
    configure();
    if (is_date(clock)) return to_timespec(slow_origin_ns + (to_ns(real) - real_origin_ns) * 100 / factor_percent);
    return to_timespec(to_ns(real) * 100 / factor_percent);
}

static struct timespec to_real(clockid_t clock, const struct timespec *slow) {
    configure();
    if (is_date(clock)) return to_timespec(real_origin_ns + stretch(to_ns(slow) - slow_origin_ns));
    return to_timespec(stretch(to_ns(slow)));
}

/* ---- clocks ---- */

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = REAL(clock_gettime)(clock, now);
    if (result == 0 && !is_cpu_time(clock)) *now = to_slow(clock, now);
    return result;
}

int gettimeofday(struct timeval *result, void *zone) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    TIMESPEC_TO_TIMEVAL(result, &now);
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result) *result = now.tv_sec;
    return now.tv_sec;
}

/* ---- sleeps and timeouts ---- */

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    int is_deadline = flags & TIMER_ABSTIME;
    struct timespec real_time = is_deadline ? to_real(clock, time) : to_timespec(stretch(to_ns(time)));
    int error = REAL(clock_nanosleep)(clock, flags, &real_time, left);
    if (error == EINTR && left && !is_deadline) *left = to_slow(CLOCK_MONOTONIC, left);
    return error;
}

int nanosleep(const struct timespec *duration, struct timespec *left) {
    int error = clock_nanosleep(CLOCK_MONOTONIC, 0, duration, left);
    if (error) errno = error;
    return error ? -1 : 0;
}

int usleep(useconds_t duration_us) {
    struct timespec duration = to_timespec(duration_us * 1000L);
    return nanosleep(&duration, NULL);
}

int poll(struct pollfd *files, nfds_t count, int timeout) { return REAL(poll)(files, count, stretch_ms(timeout)); }

int epoll_wait(int file, struct epoll_event *events, int count, int timeout) {
    return REAL(epoll_wait)(file, events, count, stretch_ms(timeout));
}

int select(int count, fd_set *readers, fd_set *writers, fd_set *errors, struct timeval *timeout) {
    if (!timeout) return pselect(count, readers, writers, errors, NULL, NULL);
    struct timespec duration;
    TIMEVAL_TO_TIMESPEC(timeout, &duration);
    duration = to_timespec(stretch(to_ns(&duration)));
    return pselect(count, readers, writers, errors, &duration, NULL);
}

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *deadline) {
    struct timespec real_deadline = to_real(clock, deadline);
    return REAL(sem_clockwait)(semaphore, clock, &real_deadline);
}

int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
    return sem_clockwait(semaphore, CLOCK_REALTIME, deadline);
}

int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *end) {
    struct timespec real_end = to_real(clock, end);
    return REAL(pthread_cond_clockwait)(cond, mutex, clock, &real_end);
}

/* A condition variable does not reveal its clock, but the size of the deadline does. */
int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *end) {
    return pthread_cond_clockwait(cond, mutex, end->tv_sec > UPTIME_MAX_S ? CLOCK_REALTIME : CLOCK_MONOTONIC, end);
}

/* ---- modification times; files from before the origin keep theirs, so that caches stay valid ---- */

static int slow_mtime(int result, struct stat64 *status) {
    configure();
    if (result == 0 && to_ns(&status->st_mtim) >= real_origin_ns)
        status->st_mtim = to_slow(CLOCK_REALTIME, &status->st_mtim);
    return result;
}

int stat64(const char *path, struct stat64 *status) { return slow_mtime(REAL(stat64)(path, status), status); }
int lstat64(const char *path, struct stat64 *status) { return slow_mtime(REAL(lstat64)(path, status), status); }
int fstat64(int file, struct stat64 *status) { return slow_mtime(REAL(fstat64)(file, status), status); }

int fstatat64(int folder, const char *path, struct stat64 *status, int flags) {
    return slow_mtime(REAL(fstatat64)(folder, path, status, flags), status);
}

/* Programs that are built for a glibc before 2.33, such as conda's Python, call these instead. */
int __xstat64(int version, const char *path, struct stat64 *status) { return stat64(path, status); }
int __lxstat64(int version, const char *path, struct stat64 *status) { return lstat64(path, status); }
int __fxstat64(int version, int file, struct stat64 *status) { return fstat64(file, status); }

int __fxstatat64(int version, int folder, const char *path, struct stat64 *status, int flags) {
    return fstatat64(folder, path, status, flags);
}

/* ---- cores ---- */

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *cpus) {
    configure();
    if (!cores) return REAL(sched_getaffinity)(pid, size, cpus);
    if (size < CPU_ALLOC_SIZE(cores)) {
        errno = EINVAL;
        return -1;
    }
    CPU_ZERO_S(size, cpus);
    for (int cpu = 0; cpu < cores; cpu++) CPU_SET_S(cpu, size, cpus);
    return 0;
}

/* A library that restored the mask above would pin all nodes to the host's first cores. */
int sched_setaffinity(pid_t pid, size_t size, const cpu_set_t *cpus) {
    configure();
    return cores ? 0 : REAL(sched_setaffinity)(pid, size, cpus);
}
