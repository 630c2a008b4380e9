/** A pool of direct buffers for large messages, which Java passes to a Unix socket without an extra copy. */
private static final class Blocks {
    private static final int BLOCK_BYTES = 256 << 10; // Few system calls, and it stays in the processor's cache.
    private static final int PAGE_BYTES = 4096; // On some processors, the kernel copies several times as fast to aligned memory.
    private static final int MAX_BLOCKS = 16; // For the whole process. Further messages use the heap.
    private static final Deque<ByteBuffer> FREE = new ArrayDeque<>();
    private static int created;

    static synchronized ByteBuffer borrow() {
        if (FREE.isEmpty() && created < MAX_BLOCKS) {
            FREE.push(ByteBuffer.allocateDirect(BLOCK_BYTES + PAGE_BYTES - 1).alignedSlice(PAGE_BYTES));
            created++;
        }
        return FREE.isEmpty() ? ByteBuffer.allocate(PIECE_BYTES) : FREE.pop().clear();
    }

    static void giveBack(ByteBuffer block) {
        if (block.isDirect()) {
            synchronized (Blocks.class) {
                FREE.push(block);
            }
        }
    }
}
