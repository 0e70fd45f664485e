// Emulates a wide-area path between two new TUN devices, for kernels without netem.
//
//   path TUN_A TUN_B ONE_WAY_MS LOSS_PERCENT MBIT QUEUE_MS
//
// Each direction has a bottleneck with a drop-tail queue, random loss, and then the delay.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { PACKETS_MAX = 32768, PACKET_MAX_BYTES = 1600, TICK_NS = 400000 };

struct packet {
  double due_s;
  ssize_t length;
  char bytes[PACKET_MAX_BYTES];
};

static struct direction {
  struct packet packets[PACKETS_MAX];
  unsigned head, tail;
  double free_at_s;
} directions[2];

static double delay_s, loss, bytes_per_s, queue_s;

static double now_s(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static int open_tun(const char *name) {
  struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI};
  strncpy(request.ifr_name, name, IFNAMSIZ - 1);
  int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
  if (fd < 0 || ioctl(fd, TUNSETIFF, &request)) {
    perror("path: cannot create a TUN device");
    exit(1);
  }
  return fd;
}

static void forward(struct direction *way, int from, int to) {
  double now = now_s();
  for (;;) {
    struct packet *packet = &way->packets[way->tail % PACKETS_MAX];
    packet->length = read(from, packet->bytes, PACKET_MAX_BYTES);
    if (packet->length <= 0) break;
    if (way->free_at_s < now) way->free_at_s = now;
    if (way->free_at_s - now > queue_s || way->tail - way->head >= PACKETS_MAX - 1) continue;
    way->free_at_s += packet->length / bytes_per_s;
    packet->due_s = way->free_at_s + delay_s;
    if (drand48() >= loss) way->tail++;
  }
  for (; way->head != way->tail; way->head++) {
    struct packet *packet = &way->packets[way->head % PACKETS_MAX];
    if (packet->due_s > now) break;
    // A device that is down loses the packet.
    (void)!write(to, packet->bytes, packet->length);
  }
}

int main(int argc, char **argv) {
  if (argc != 7) {
    fputs("usage: path TUN_A TUN_B ONE_WAY_MS LOSS_PERCENT MBIT QUEUE_MS\n", stderr);
    return 2;
  }
  delay_s = atof(argv[3]) / 1e3;
  loss = atof(argv[4]) / 100;
  bytes_per_s = atof(argv[5]) * 1e6 / 8;
  queue_s = atof(argv[6]) / 1e3;
  struct pollfd tuns[2] = {{open_tun(argv[1]), POLLIN, 0}, {open_tun(argv[2]), POLLIN, 0}};
  srand48(getpid());
  puts("ready");
  fflush(stdout);
  for (;;) {
    int idle = 1;
    for (int side = 0; side < 2; side++) {
      forward(&directions[side], tuns[side].fd, tuns[1 - side].fd);
      idle &= directions[side].head == directions[side].tail;
    }
    // Waking for each packet would take the processor from the programs that are measured.
    if (idle) poll(tuns, 2, -1);
    else nanosleep(&(struct timespec){0, TICK_NS}, NULL);
  }
}
