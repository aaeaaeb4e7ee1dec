import { loadAddon } from '#first-use'
import type { Addon } from '../../engine/native.js'

/**
 * Makes the kernel place new pages of V8's heap next to each other, which makes TLB misses cheaper. It reserves 63 TiB of addresses,
 * but no memory. Call it before the server's modules are loaded, because existing pages stay where they are.
 */
export function keepHeapContiguous(): void { (loadAddon() as Addon).keepHeapContiguous() }
