import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { Closers } from '../../src/runtime/process/closers.js'
import { createFailpoints, parseFailpoint } from '../../src/runtime/process/failpoints.js'
import { createLog, formatLine } from '../../src/runtime/process/logging.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { RealEnv } from '../../src/runtime/process/real-env.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

function folder(t: Test): string {
  const path = mkdtempSync(join(tmpdir(), 'karst-parts-'))
  t.teardown(() => {
    rmSync(path, { recursive: true, force: true })
  })
  return path
}

const noNetwork = {
  listen: () => Promise.reject(new Error('none')),
  dial: () => {
    throw new Error('none')
  },
}
const env = (): RealEnv => new RealEnv({ name: 'n', log: () => {}, network: () => noNetwork })

t.test('log lines: one event, one line, whatever its fields say', async t => {
  t.equal(
    formatLine('T', 'store-1', 'info', 'a.b', {
      n: 1,
      big: 2n ** 60n,
      text: 'two words',
      evil: 'a\nb="c"',
      none: undefined,
      yes: true,
    }),
    'T INFO  store-1 a.b n=1 big=1152921504606846976 text="two words" evil="a\\nb=\\"c\\"" yes=true',
  )
  const dir = folder(t)
  const text = createLog({ level: 'warn', format: 'text', file: join(dir, 'deep', 'text.log') })
  text('n', 'info', 'not.written')
  text('n', 'warn', 'written', { a: 1 })
  t.match(readFileSync(join(dir, 'deep', 'text.log'), 'utf8'), /^\S+Z WARN {2}n written a=1\n$/)
  const json = createLog({ level: 'info', format: 'json', file: join(dir, 'json.log') })
  json('n', 'debug', 'not.written')
  json('n', 'error', 'it.broke', { cluster: 2n ** 60n, reason: 'why' })
  t.match(JSON.parse(readFileSync(join(dir, 'json.log'), 'utf8')), {
    level: 'error',
    node: 'n',
    event: 'it.broke',
    cluster: '1152921504606846976',
    reason: 'why',
    time: /Z$/,
  })
  t.throws(() => createLog({ level: 'info', format: 'text', file: '/dev/null/x.log' }), {
    name: 'StartupError',
    code: 'config',
  })
})

t.test('timers are never early; deferred calls run after what has arrived; a dead env does nothing', async t => {
  const real = env()
  const startedAtMs = real.clock.monotonicMs()
  await new Promise<void>(resolve => {
    real.setTimer(20.5, resolve)
  })
  t.ok(real.clock.monotonicMs() - startedAtMs >= 20.5)
  // On a loop that is never idle a plain timer of Node is often early.
  let isBusy = true
  const spin = (): void => {
    if (isBusy) setImmediate(spin)
  }
  spin()
  const early = await Promise.all(
    Array.from(
      { length: 300 },
      (_, i) =>
        new Promise<boolean>(resolve => {
          setTimeout(() => {
            const delayMs = 2 + (i % 7) * 0.7
            const dueMs = real.clock.monotonicMs() + delayMs
            real.setTimer(delayMs, () => {
              resolve(real.clock.monotonicMs() < dueMs)
            })
          }, i / 3)
        }),
    ),
  )
  isBusy = false
  t.equal(early.filter(Boolean).length, 0)
  const order: string[] = []
  real.defer(() => {
    order.push('deferred')
    real.defer(() => {
      order.push('by a deferred one')
    })
  })
  order.push('now')
  await new Promise(resolve => setTimeout(resolve, 20))
  t.strictSame(order, ['now', 'deferred', 'by a deferred one'])
  const patient = real.setTimer(2 ** 40, () => {
    order.push('after 35 years')
  })
  await new Promise(resolve => setTimeout(resolve, 10))
  patient.cancel()
  real.setTimer(5, () => {
    order.push('timer of the dead')
  })
  real.defer(() => {
    order.push('call of the dead')
  })
  real
    .setTimer(1, () => {
      order.push('cancelled')
    })
    .cancel()
  real.close()
  real.setTimer(1, () => {
    order.push('too late')
  })
  await new Promise(resolve => setTimeout(resolve, 30))
  t.equal(order.length, 3)
  const rolls = Array.from({ length: 1_000 }, () => real.random.below(6))
  t.strictSame([...new Set(rolls)].sort(), [0, 1, 2, 3, 4, 5])
  t.ok(rolls.every(Number.isInteger))
  t.equal(real.random.bytes(7).length, 7)
})

t.test('fail-points', async t => {
  t.strictSame(parseFailpoint('a.b=3*sleep:10'), { name: 'a.b', nth: 3, action: { kind: 'sleep', ms: 10 } })
  t.equal(parseFailpoint('a.b=explode'), undefined)
  t.throws(() => createFailpoints(['nonsense']), /name=\[N\*\]kill/)
  t.equal(createFailpoints([]), undefined)
  const hit = createFailpoints(['x=2*throw'])
  hit?.('x')
  t.throws(
    () => {
      hit?.('x')
    },
    { message: 'failpoint x' },
  )
  hit?.('x')
  hit?.('y')
})

t.test('what was opened is closed in the opposite order, once, also behind a failure', async t => {
  const closers = new Closers()
  const order: number[] = []
  closers.add(() => {
    order.push(1)
  })
  closers.add(() => {
    throw new Error('two')
  })
  closers.add(async () => {
    order.push(3)
  })
  await t.rejects(closers.run(), { message: 'two' })
  await closers.run()
  t.strictSame(order, [3, 1])
})

t.test('preferred ports are used if they are free, and no port is returned twice', async t => {
  const [preferred = 0] = await loopbackPorts([0])
  t.strictSame(await loopbackPorts([preferred]), [preferred])
  const many = await loopbackPorts(Array.from({ length: 40 }, () => preferred))
  t.equal(new Set(many).size, 40)
  t.equal(many.filter(port => port === preferred).length, 1)
})

t.test('reserved ports are not given to another process, nor twice to this one', async t => {
  const some = (): Promise<number[]> => loopbackPorts(new Array<number>(200).fill(0))
  const own = [...(await some()), ...(await some())]
  const program = `import { loopbackPorts } from '${new URL('../../src/runtime/network/loopback-ports.js', import.meta.url).href}'
    for (let at = 0; at < 50; at++) console.log((await loopbackPorts(new Array(100).fill(0))).join('\\n'))`
  const theirs = execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' })
    .trim()
    .split('\n')
    .map(Number)
  t.same([new Set(own).size, theirs.length], [400, 5_000])
  t.same(
    theirs.filter(port => own.includes(port)),
    [],
  )
  const all = new Set([...own, ...theirs])
  t.equal([...all].filter(port => all.has(port + 1_000)).length, 0, "none is another's default gRPC port")
  if (process.platform !== 'linux') return
  for (const first of new Set(own.slice(-200).map(port => port - (port % 64)))) {
    const claim = createServer().listen(`\0karst-ports-${first}`).unref()
    await t.rejects(once(claim, 'listening'), { code: 'EADDRINUSE' }, 'the claim has the name that 0.5.0 checks')
  }
})
