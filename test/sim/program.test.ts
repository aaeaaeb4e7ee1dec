// `karst/sim`: somebody's program with the real client on a simulated cluster. The examples are what a newcomer runs first.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import {
  type Act,
  type Scenario,
  type SimulateOptions,
  simulate,
  SimulationError,
} from '../../src/sim/program/simulate.js'
import { rounds } from '../long.js'

type Transfer = (client: KarstClient, from: string, to: string, amount: number) => Promise<boolean>

const root = new URL('../../../', import.meta.url)
const bank = (await import(new URL('examples/bank.mjs', root).href)) as {
  transfer: Transfer
  carelessTransfer: Transfer
}
const { bankScenario } = (await import(new URL('examples/bank-scenario.mjs', root).href)) as {
  bankScenario: (transfer: Transfer) => Scenario
}

/** The seed must fail. */
async function failureOf<S>(options: SimulateOptions, scenario: Scenario<S> | Act): Promise<SimulationError> {
  try {
    await simulate(options, scenario)
  } catch (error) {
    if (error instanceof SimulationError) return error
    throw error
  }
  throw new Error('no seed failed')
}

const calm = { seed: 1, faults: false, stores: 3, pd: 1 } as const

t.test(
  'a read outside of its transaction is found in less than 100 seeds, and replayed, also by another process under node:test',
  async t => {
    const found = await failureOf({ seeds: 99 }, bankScenario(bank.carelessTransfer))
    t.match(
      found.message,
      /^seed \d+ fails in check, after [\d.]+ simulated seconds\n {2}AssertionError: money was made or lost\n/,
    )
    t.match(found.cause, { name: 'AssertionError', expected: 300 })
    t.notMatch(found.message, 'behaved differently')
    const again = await failureOf({ seed: found.seed }, bankScenario(bank.carelessTransfer))
    t.equal(again.hash, found.hash)
    t.same(again.story, found.story)
    const output = await new Promise<string>(resolve => {
      const env = { PATH: process.env['PATH'], KARST_SIM_SEED: String(found.seed) }
      execFile(
        process.execPath,
        ['examples/careless-bank.test.mjs'],
        { cwd: fileURLToPath(root), env },
        (error, stdout) => {
          t.equal(error?.code, 1, 'the test fails')
          resolve(stdout)
        },
      )
    })
    t.match(output, `hash     ${found.hash}`)
    t.match(output, `replay   KARST_SIM_SEED=${found.seed} node examples/careless-bank.test.mjs`)
  },
)

t.test('the bank that reads inside its transactions stays correct under all faults', async t => {
  const { seeds, faults, simulatedMs } = await simulate({ seeds: rounds(1, 15) }, bankScenario(bank.transfer))
  t.equal(seeds, rounds(1, 15))
  t.ok(Object.values(faults).reduce((sum, count) => sum + count, 0) > 2 * seeds, JSON.stringify(faults))
  t.ok(simulatedMs > 1_000 * seeds)
})

t.test('setup returns the state of one run; raw keys, the clock and randomness are available', async t => {
  const scenario: Scenario<{ readonly seen: number[] }> = {
    setup: async ({ client }) => {
      await client.raw.put('greeting', 'hello')
      return { seen: [] }
    },
    actors: [0, 1].map(at => async ({ client, clock, random, sleep, state, name }) => {
      const before = clock.now()
      await sleep(1_000 * (at + 1))
      assert.ok(clock.now() - before >= 1_000 * (at + 1))
      assert.equal(fromUtf8((await client.raw.get('greeting'))!), 'hello')
      assert.equal(name, `actor-${at + 1}`)
      assert.ok([1, 2, 3].includes(random.pick([1, 2, 3])) && random.below(5) < 5 && random() < 1)
      state.seen.push(at)
    }),
    check: ({ state }) => {
      assert.deepEqual(state.seen, [0, 1])
    },
  }
  const one = await simulate(calm, scenario)
  const other = await simulate({ ...calm, seed: 2 }, scenario)
  t.not(one.hash, other.hash)
  const both = await Promise.all([simulate(calm, scenario), simulate({ ...calm, seed: 2 }, scenario)])
  t.same(
    both.map(({ hash }) => hash),
    [one.hash, other.hash],
    'the same again, side by side',
  )
})

const waysOut: readonly (readonly [string, Act, RegExp])[] = [
  ['Date.now', () => Date.now(), /Date\.now\(\) or new Date\(\): it reads real time: use the `clock`/],
  ['new Date', () => new Date(), /Date\.now\(\) or new Date\(\)/],
  [
    'setTimeout',
    () =>
      new Promise(resolve => {
        setTimeout(resolve, 1)
      }),
    /setTimeout\(\): it waits for real time: use the `sleep`/,
  ],
  [
    'a call whose error is caught',
    () => {
      try {
        Math.random()
      } catch {
        /* too late */
      }
    },
    /Math\.random\(\): it uses real randomness: use the `random`/,
  ],
  ['a named import of node:crypto', () => randomUUID(), /node:crypto\.randomUUID\(\)/],
  ['fetch', () => fetch('http://127.0.0.1:1'), /fetch\(\): only the simulated network is available/],
  ['a file', () => readFile('/dev/null'), /real input or output \(FSREQ[A-Z]+\) was started/],
  ['AbortSignal.timeout', () => AbortSignal.timeout(5), /a real timer was started/],
]

t.test('a use of real time, randomness or the network is reported with its location', async t => {
  for (const [name, act, pattern] of waysOut) {
    const { message } = await failureOf(calm, act)
    t.match(message, pattern, name)
    t.match(message, 'program.test', `${name}: its place`)
  }
  t.ok(Date.now() > 0 && Math.random() < 1 && randomUUID().length === 36, 'the real world is back')
})

t.test('explicit dates and the console are allowed', async t => {
  const { log } = console
  let lines = 0
  console.log = () => {
    lines++
  }
  t.teardown(() => {
    console.log = log
  })
  await simulate(calm, () => {
    assert.equal(new Date(5).getTime(), 5)
    assert.ok(new Date(5) instanceof Date)
    console.log('hello')
  })
  t.equal(lines, 1)
})

t.test('with simulated globals an ordinary program runs as it is', async t => {
  const reported: string[] = []
  const program: Act = async ({ log, clock }) => {
    const before = Date.now()
    const timer = setInterval(() => {
      log(`tick ${Math.random()} ${randomUUID()}`)
    }, 1_000)
    await new Promise(resolve => {
      setTimeout(resolve, 3_500).unref()
    })
    clearInterval(timer)
    assert.ok(Date.now() - before >= 3_500 && new Date().getTime() === clock.now())
    await new Promise(resolve => {
      setImmediate(resolve)
    })
  }
  const options = {
    ...calm,
    globals: 'simulated',
    print: (line: string) => {
      reported.push(line)
    },
  } as const
  const { hash } = await simulate(options, program)
  t.equal((await simulate(options, program)).hash, hash)
  t.equal(reported.length, 6)
  t.same(reported.slice(0, 3), reported.slice(3))
  t.match(
    (
      await failureOf(options, () => {
        setTimeout(() => {
          throw new Error('nobody catches it')
        }, 5)
        return new Promise(() => {})
      })
    ).message,
    'Error: nobody catches it',
  )
})

t.test('what never ends is ended: a promise by simulated time, a loop by real time', async t => {
  const waits = await failureOf({ ...calm, timeoutMs: 2_000 }, function reader() {
    return new Promise(() => {})
  })
  t.match(waits.message, /^seed 1 fails in reader-1.*\n.*not done after 2000 ms of simulated time/)
  // Each round blocks for a moment, so that the loop uses little CPU time.
  const cell = new Int32Array(new SharedArrayBuffer(4))
  for (const next of [(): unknown => undefined, (): unknown => null]) {
    const spin = async (): Promise<never> => {
      for (;;) {
        Atomics.wait(cell, 0, 0, 5)
        const value = next()
        if (value === null) await value
      }
    }
    const { message, where } = await failureOf({ ...calm, stuckMs: 4_000 }, spin)
    t.match(message, /it blocked the thread for 4000 ms of real time .* check for an endless loop/)
    t.equal(where, 'spin-1')
  }
  await simulate(calm, () => {})
})

t.test('an unhandled rejection fails the seed, and so does a thrown value that is not an Error', async t => {
  t.match(
    (
      await failureOf(calm, () => {
        void Promise.reject(new Error('forgotten'))
      })
    ).message,
    'Error: forgotten',
  )
  t.match(
    (
      await failureOf(calm, () => {
        throw 'a text'
      })
    ).message,
    'thrown: a text',
  )
})

t.test('a program that keeps state between runs gets an error about its diverging replay', async t => {
  let runs = 0
  const { message } = await failureOf(calm, async ({ sleep }) => {
    await sleep(10 * ++runs)
    throw new Error('each time later')
  })
  t.match(message, 'A second run of this seed behaved differently')
})

t.test('options and scenarios are checked before anything runs', async t => {
  const act = (): void => {}
  for (const [options, text] of [
    [{ sedes: 3 }, /"sedes" is not an option of simulate; use seeds, /],
    [{ seeds: 0 }, /seeds must be a whole number from 1 up, not 0/],
    [{ stores: 2 }, /stores must be a whole number from 3 to 7/],
    [{ pd: 2 }, /pd must be 1 or 3/],
    [{ faults: ['fire'] }, /faults must be true, false or a list of kill, /],
    [{ globals: 'real' }, /globals must be/],
    [{ timeoutMs: NaN }, /timeoutMs must be/],
  ] as const) {
    await t.rejects(simulate(options as unknown as SimulateOptions, act), {
      name: 'InvalidArgumentError',
      message: text,
    })
  }
  await t.rejects(simulate({}, { actors: act } as unknown as Scenario), {
    message: /a scenario must be a function, or/,
  })
})
