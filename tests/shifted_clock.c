/* A preloaded library that adds SHIFTED_CLOCK_S seconds to the time of day. The other clocks stay as they are. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/time.h>
#include <time.h>

static int (*real_gettime)(clockid_t, struct timespec *);
static long long shift;

int clock_gettime(clockid_t id, struct timespec *result) {
    if (!real_gettime) {
        const char *text = getenv("SHIFTED_CLOCK_S");
        shift = text ? atoll(text) : 0;
        real_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int code = real_gettime(id, result);
    if (!code && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE))
        result->tv_sec += shift;
    return code;
}

int gettimeofday(struct timeval *result, void *zone) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    *result = (struct timeval){now.tv_sec, now.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return result ? *result = now.tv_sec : now.tv_sec;
}
