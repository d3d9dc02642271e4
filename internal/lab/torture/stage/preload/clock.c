// This library shifts the time of day of a process that has it in LD_PRELOAD. Monotonic clocks stay as they are.
//
// Postgres asks for the time inside signal handlers. So an answer takes no lock, allocates no memory and opens no file:
// CLOCK_FILE, which has the offset, is mapped into memory once, when the process starts.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL

// Both are in nanoseconds.
struct setting {
	int64_t offset;
	int64_t slows_at; // from this shifted time on, the clock goes SLOWDOWN times slower; 0 for never
};

// Clock.Jump writes the setting that isn't in use, and then switches to it. So nobody reads half a setting.
struct clock_file {
	struct setting settings[2];
	uint8_t in_use;
};

static const struct clock_file *file;
static int (*machine_clock)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_file(void) {
	if (file != NULL) {
		return;
	}
	machine_clock = dlsym(RTLD_NEXT, "clock_gettime");
	int descriptor = open(CLOCK_FILE, O_RDONLY);
	if (descriptor >= 0) {
		file = mmap(NULL, sizeof *file, PROT_READ, MAP_SHARED, descriptor, 0);
	}
	if (descriptor < 0 || file == MAP_FAILED) {
		perror(CLOCK_FILE);
		_exit(1);
	}
	close(descriptor);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
	map_file(); // another library's constructor may ask before ours has run
	int failed = machine_clock(clock, now);
	if (failed || (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE)) {
		return failed;
	}
	struct setting setting = file->settings[__atomic_load_n(&file->in_use, __ATOMIC_ACQUIRE)];
	int64_t shifted = now->tv_sec * SECOND + now->tv_nsec + setting.offset;
	if (setting.slows_at != 0 && shifted > setting.slows_at) {
		shifted = setting.slows_at + (shifted - setting.slows_at) / SLOWDOWN;
	}
	now->tv_sec = shifted / SECOND;
	now->tv_nsec = shifted % SECOND;
	return 0;
}

int gettimeofday(struct timeval *restrict result, void *restrict zone) {
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	result->tv_sec = now.tv_sec;
	result->tv_usec = now.tv_nsec / 1000;
	return 0;
}

time_t time(time_t *result) {
	struct timespec now;
	clock_gettime(CLOCK_REALTIME, &now);
	if (result != NULL) {
		*result = now.tv_sec;
	}
	return now.tv_sec;
}
