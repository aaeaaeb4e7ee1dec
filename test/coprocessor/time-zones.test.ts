import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import t from 'tap'
import { MysqlType } from '../../src/coprocessor/types/field-type.js'
import { zoneOf } from '../../src/coprocessor/types/time-zone.js'
import { Time } from '../../src/coprocessor/types/time.js'
import { zoneFileOffsets } from '../../src/coprocessor/types/zone-file.js'
import { isLong } from '../long.js'

const folder = '/usr/share/zoneinfo'
const named = (timeZoneName: string): ReturnType<typeof zoneOf> => zoneOf({ timeZoneName, timeZoneOffset: 0 })
const instantOf = (text: string): number => Date.parse(`${text}Z`) / 1_000

/** The C library reads the same files as Go. */
function systemTimes(zone: string, instants: readonly number[]): string[] {
  const input = instants.map(instant => `@${instant}\n`).join('')
  return execFileSync('date', ['-f', '-', '+%F %T'], {
    input,
    env: { ...process.env, TZ: `:${zone}` },
    encoding: 'utf8',
  })
    .trim()
    .split('\n')
}

t.test(
  'a named zone follows the rules of the system, also where those of ICU differ',
  { skip: !existsSync(`${folder}/Europe/Dublin`) },
  t => {
    const some = [
      'WET',
      'CET',
      'EET',
      'MET',
      'EST5EDT',
      'Europe/Dublin',
      'Europe/Amsterdam',
      'Australia/Lord_Howe',
      'America/Nuuk',
      'Africa/Casablanca',
    ]
    const zones = (
      isLong
        ? readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(name => /^[A-Z].*\/[^/]+$/.test(name))
        : []
    )
      .concat(some)
      .filter(name => existsSync(`${folder}/${name}`) && !existsSync(`${folder}/${name}/.`))
    const instants = [
      instantOf('1994-01-15T12:00'),
      ...Array.from({ length: 600 }, (_, at) => instantOf('1920-01-01T00:00') + at * 8_765_432),
    ]
    for (const zone of zones) {
      const shown = instants.map(instant =>
        String(named(zone).fromUtc(Time.fromSeconds(instant, 0, MysqlType.timestamp, 0))),
      )
      t.equal(shown.join('\n'), systemTimes(zone, instants).join('\n'), zone)
    }
    const file = readFileSync(`${folder}/Europe/Dublin`)
    t.same(
      [0, 10, 50, file.length >> 1].map(length => zoneFileOffsets(file.subarray(0, length))),
      [undefined, undefined, undefined, undefined],
    )
    t.end()
  },
)

t.test('the rule at the end of a file changes the offset at the right second', t => {
  const header = Buffer.alloc(44)
  header.write('TZif2')
  header.writeUInt32BE(1, 36)
  const block = Buffer.concat([header, Buffer.alloc(6)])
  const around = (rule: string, at: string): number[] =>
    [-1, 0].map(
      second =>
        zoneFileOffsets(Buffer.concat([block, block, Buffer.from(`\n${rule}\n`)]))!(instantOf(at) + second) / 3600,
    )
  t.same(around('CET-1CEST,M3.5.0,M10.5.0/3', '2040-03-25T01:00'), [1, 2])
  t.same(around('CET-1CEST,M3.5.0,M10.5.0/3', '2040-10-28T01:00'), [2, 1])
  t.same(around('<+1030>-10:30<+11>-11,M10.1.0,M4.1.0', '2040-03-31T15:00'), [11, 10.5])
  t.same(around('<-02>2<-01>,M3.5.0/-1,M10.5.0/0', '2040-03-25T01:00'), [-2, -1])
  t.same(around('AAA0BBB,J60/0,300', '2040-03-01T00:00'), [0, 1])
  t.same(around('AAA0BBB,59/0,300', '2040-02-29T00:00'), [0, 1])
  t.same(around('<+0545>-5:45', '2040-01-01T00:00'), [5.75, 5.75])
  t.end()
})

t.test('a name without a file is left to ICU, and a path is no name', t => {
  t.equal(named('asia/TOKYO').offsetAt(0), 9 * 3600)
  for (const name of ['../zoneinfo/Asia/Tokyo', `${folder}/Asia/Tokyo`, 'Asia', 'Asia/Tokyo\0', 'leapseconds']) {
    t.throws(() => named(name), { name: 'PlanError', message: /is unknown/ })
  }
  t.end()
})
