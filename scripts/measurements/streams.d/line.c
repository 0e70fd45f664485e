// A line between two new TUN devices, for kernels without netem: line A B ONE_WAY_MS LOSS_PERCENT MBIT.
// Each direction queues at most 50 ms.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { SLOTS = 8192, PACKET_BYTES = 1600 };
static const double QUEUE_S = 0.05;

static struct direction {
  struct packet { double due; int length; char bytes[PACKET_BYTES]; } packets[SLOTS];
  unsigned head, tail;
  double free_at;
} directions[2];

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

int main(int argc, char **argv) {
  if (argc != 6) return 2;
  double delay = atof(argv[3]) / 1e3, loss = atof(argv[4]) / 100, rate = atof(argv[5]) * 1e6 / 8;
  struct pollfd devices[2];
  for (int end = 0; end < 2; end++) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    strncpy(request.ifr_name, argv[1 + end], IFNAMSIZ - 1);
    devices[end] = (struct pollfd){open("/dev/net/tun", O_RDWR | O_NONBLOCK), POLLIN, 0};
    if (ioctl(devices[end].fd, TUNSETIFF, &request)) return 1;
  }
  for (;;) {
    ppoll(devices, 2, &(struct timespec){0, 250000}, 0);
    for (int end = 0; end < 2; end++) {
      struct direction *way = &directions[end];
      struct packet *packet;
      double time = now();
      while (packet = &way->packets[way->tail % SLOTS], (packet->length = read(devices[end].fd, packet->bytes, PACKET_BYTES)) > 0) {
        if (way->free_at < time) way->free_at = time;
        if (drand48() < loss || way->free_at - time > QUEUE_S || way->tail - way->head >= SLOTS - 1) continue;
        way->free_at += packet->length / rate;
        packet->due = way->free_at + delay;
        way->tail++;
      }
      for (; way->head != way->tail && (packet = &way->packets[way->head % SLOTS])->due <= time; way->head++)
        (void)!write(devices[1 - end].fd, packet->bytes, packet->length);
    }
  }
}
