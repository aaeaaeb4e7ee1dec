/** fast-check with the suite's seed. */
import * as fc from 'fast-check'
import { seed } from './seed.js'

fc.configureGlobal({ seed })

export { fc }
