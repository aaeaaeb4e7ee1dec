/** fast-check with the suite's seed. */
import fc from 'fast-check'
import { seed } from './seed.js'

fc.configureGlobal({ seed })

export { fc }
