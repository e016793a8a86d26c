/* The least that a client of HTTP does at an arrival rate: it sleeps until a request is due, sends it, and waits for the
 * response. PORT, RATE, and REQUESTS are defined in front of this text. */
#include <arpa/inet.h>
#include <sys/prctl.h>
#include <time.h>

enum { SECOND = 1000000000 };

int main(void)
{
    static const char request[] = "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";
    struct sockaddr_in to = {AF_INET, htons(PORT), {htonl(INADDR_LOOPBACK)}};
    struct timespec due;
    char response[4096];

    int connection = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(connection, (void *)&to, sizeof to))
        return 1;

    /* By default, Linux may end a sleep 50 microseconds late. */
    prctl(PR_SET_TIMERSLACK, 1);
    clock_gettime(CLOCK_MONOTONIC, &due);
    for (int sent = 0; sent < REQUESTS; sent++) {
        due.tv_nsec += SECOND / RATE;
        due.tv_sec += due.tv_nsec / SECOND;
        due.tv_nsec %= SECOND;
        clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);

        if (send(connection, request, sizeof request - 1, 0) != sizeof request - 1 ||
            recv(connection, response, sizeof response, 0) <= 0)
            return 1;
    }
}
