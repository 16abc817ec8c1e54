/* Changes a large file forever, and never flushes: database_writer SLOTS DELAY_US FILE COUNTER...
 *
 * Step N stores N in slot N % SLOTS of the file, and then in each counter file. The first half of the slots are
 * adjacent pages of a shared memory mapping. The other half are spread over the rest of the file, and are written with
 * pwrite. Whenever a step begins more than 10 ms after the previous one, the program prints that time in seconds.
 */
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define PAGE 4096

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

int main(int argc, char **argv) {
    long half = atol(argv[1]) / 2, delay_us = atol(argv[2]);
    int file = open(argv[3], O_RDWR), counters[argc];
    long stride = (lseek(file, 0, SEEK_END) / PAGE - half) / half;
    char *mapped = mmap(NULL, half * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) return 1;
    for (int i = 4; i < argc; i++) counters[i] = open(argv[i], O_WRONLY | O_CREAT, 0600);
    double last = now();
    for (uint64_t step = 1;; step++) {
        long slot = step % (2 * half);
        if (slot < half) *(volatile uint64_t *)(mapped + slot * PAGE) = step;
        else if (pwrite(file, &step, 8, (half + (slot - half) * stride) * PAGE) != 8) return 1;
        for (int i = 4; i < argc; i++)
            if (pwrite(counters[i], &step, 8, 0) != 8) return 1;
        usleep(delay_us);
        double gap = now() - last;
        last += gap;
        if (gap > 0.01) dprintf(1, "%f\n", gap);
    }
}
