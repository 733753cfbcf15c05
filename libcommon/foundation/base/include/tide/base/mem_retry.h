/* Lets code whose memory comes from another library wait for it, as tide_mem_nofail() promises. */
#ifndef TIDE_BASE_MEM_RETRY_H
#define TIDE_BASE_MEM_RETRY_H

/* Returns whether to try a failed allocation again. If the calling thread is in nofail mode,
 * releases the reserve first, or waits a little if that is used up. Threads: any. */
bool tide_mem_should_retry(void);

#endif
