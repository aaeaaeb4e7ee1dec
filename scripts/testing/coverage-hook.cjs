// Preloaded into every Node process of a coverage run. At exit it writes V8's block coverage of dist/src to $KARST_COVERAGE.
// NODE_V8_COVERAGE would also write every library and source map, for each of hundreds of processes.
const { randomUUID } = require('node:crypto')
const { writeFileSync } = require('node:fs')
const { Session } = require('node:inspector')
const { join } = require('node:path')

// Any changed flag makes V8 reject the command's code cache, whose functions have no counters.
require('node:v8').setFlagsFromString('--no-flush-bytecode')
const folder = process.env.KARST_COVERAGE
const session = new Session()
session.connect()
session.post('Profiler.enable')
session.post('Profiler.startPreciseCoverage', { callCount: false, detailed: true })
process.on('exit', () => {
  session.post('Profiler.takePreciseCoverage', (error, { result } = {}) => {
    if (error || !folder) return
    const scripts = result.filter(({ url }) => url.includes('/dist/src/'))
      .map(({ url, functions }) => [url, functions.flatMap(({ ranges }) => ranges.map(range => [range.startOffset, range.endOffset, range.count]))])
    writeFileSync(join(folder, `${randomUUID()}.json`), JSON.stringify(scripts))
  })
})
