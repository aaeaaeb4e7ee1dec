/** Everything that is tested of real sockets, once more with the `ws` package on node:http. */
import { useSockets } from './real.js'

useSockets('ws')
await import('./admission.test.js')
await import('./listener.test.js')
await import('./loopback.test.js')
await import('./garbage.test.js')
