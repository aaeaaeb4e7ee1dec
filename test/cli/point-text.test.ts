import t from 'tap'
import { parsePoint, zoneNameOf } from '../../src/cli/backup/point-text.js'
import { physicalOf } from '../../src/common/ids.js'

const nowMs = Date.parse('2027-01-05T12:00:00Z')
const parse = (text: string): ReturnType<typeof parsePoint> => parsePoint(text, nowMs, 'America/New_York')

t.test('times are read as people type them', async t => {
  const cases = {
    '2027-01-05 14:03:07+01:00': '2027-01-05T13:03:07.000Z',
    '2027-01-05 14:03:07.5 +0100': '2027-01-05T13:03:07.500Z',
    '2027-01-05T14:03:07.123456z': '2027-01-05T14:03:07.123Z',
    ' 2027/1/5 4:03 UTC ': '2027-01-05T04:03:00.000Z',
    '2027-01-05 14:03-03': '2027-01-05T17:03:00.000Z',
    '2027-01-05 14:03 UTC+5:30': '2027-01-05T08:33:00.000Z',
    '2027-07-05 14:03:07 Europe/Berlin': '2027-07-05T12:03:07.000Z',
    '2027-01-05 14:03:07': '2027-01-05T19:03:07.000Z',
    '2027-07-05': '2027-07-05T04:00:00.000Z',
    '10m ago': '2027-01-05T11:50:00.000Z',
    '1 hour 30 minutes ago': '2027-01-05T10:30:00.000Z',
  }
  for (const [text, time] of Object.entries(cases)) {
    const { wanted } = parse(text)
    t.equal(wanted !== 'latest' && new Date(physicalOf(wanted.toTs)).toISOString(), time, text)
  }
  t.same(parse('471638265462931457'), { wanted: { fromTs: 471638265462931457n, toTs: 471638265462931457n } })
  t.same(parse('Latest'), { wanted: 'latest' })
  t.match(parse('2027-01-05 14:03:07').note, 'read in America/New_York: 2027-01-05T19:03:07.000Z')
  t.equal(parse('2027-01-05 14:03:07Z').note, undefined)
})

t.test('a time needs its own zone if that of the machine has no name', async t => {
  for (const zone of [undefined, 'Etc/Unknown', '+03:00']) {
    t.throws(() => parsePoint('2027-07-05 14:03', nowMs, zone), /has no name: add an offset/, String(zone))
    t.same(parsePoint('2027-07-05 14:03Z', nowMs, zone), parse('2027-07-05 14:03Z'))
  }
})

t.test('TZ names the zone only if it is a name, and not rules or a path', async t => {
  for (const tz of ['Europe/Berlin', ':Europe/Berlin', 'posix/Europe/Berlin']) t.equal(zoneNameOf(tz), 'Europe/Berlin')
  for (const tz of ['UTC', 'GMT', 'Etc/UTC', 'Asia/Kolkata', 'US/Eastern']) t.equal(zoneNameOf(tz), tz)
  for (const tz of [
    'CET-1CEST,M3.5.0,M10.5.0/3',
    'CET-1CEST',
    'GMT+3',
    'BST',
    'europe/berlin',
    'Europe/berlin',
    'Asia/kolkata',
    'US/eastern',
    ':/etc/localtime',
    '',
  ])
    t.equal(zoneNameOf(tz), undefined, tz)
})

t.test('a time that is wrong or ambiguous is refused', async t => {
  const cases = {
    '': /Expected a time/,
    '14:03:07': /Expected a time/,
    '1799150587': /Expected a time/,
    '2027-01-05-14:03:07': /Expected a time/,
    'long ago': /Expected a time/,
    '2027-02-30 10:00Z': /no such date/,
    '2027-01-05 24:00Z': /no such date/,
    '1969-01-05 10:00Z': /out of range/,
    '2027-01-05 10:00 CST': /as an offset/,
    '2027-01-05 2:03 pm': /as an offset/,
    '2027-01-05 10:00 Mars/Olympus': /unknown/,
    '2027-03-14 02:30': /skip that time/,
    '2027-11-07 01:30': /show that time twice/,
  }
  for (const [text, message] of Object.entries(cases)) t.throws(() => parse(text), message, text)
})
