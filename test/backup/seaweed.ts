/** SeaweedFS on loopback, as a real S3 server. KARST_WEED names its program; otherwise micromamba installs it. */
import { execFileSync, spawn, type ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { CreateBucketCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'

const portFlags = ['s3', 'master', 'volume', 'filer'].flatMap(part => [`-${part}.port`, `-${part}.port.grpc`])

/** Installs the packages from conda-forge, unless the program is there. */
export function condaProgram(packages: readonly string[], name: string): string {
  const prefix = join(homedir(), '.cache', 'karst', packages[0]!)
  const program = join(prefix, 'bin', name)
  if (!existsSync(program))
    execFileSync('micromamba', ['create', '-q', '-y', '-p', prefix, '-c', 'conda-forge', ...packages], {
      stdio: 'inherit',
    })
  return program
}

/** It has the bucket `backups`. */
export class Seaweed {
  readonly region = 'us-east-1'
  readonly credentials = { accessKeyId: 'test', secretAccessKey: randomBytes(16).toString('hex') }
  readonly endpoint: string
  readonly client: S3Client
  readonly #folder = mkdtempSync(join(tmpdir(), 'karst-s3-'))
  readonly #ports: readonly number[]
  #server: ChildProcess | undefined

  private constructor(ports: readonly number[]) {
    this.endpoint = `http://127.0.0.1:${ports[0]}`
    this.#ports = ports
    process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true'
    this.client = this.clientOf(this.credentials)
    const keys = [{ accessKey: this.credentials.accessKeyId, secretKey: this.credentials.secretAccessKey }]
    const identities = [{ name: 'test', credentials: keys, actions: ['Admin', 'Read', 'Write', 'List'] }]
    writeFileSync(join(this.#folder, 's3.json'), JSON.stringify({ identities }))
  }

  clientOf(credentials: Seaweed['credentials']): S3Client {
    const { endpoint, region } = this
    return new S3Client({
      endpoint,
      region,
      credentials,
      forcePathStyle: true,
      maxAttempts: 1,
      requestChecksumCalculation: 'WHEN_REQUIRED',
    })
  }

  /** For karst and the AWS CLI. It names this server for every service. */
  environmentOf({ accessKeyId, secretAccessKey }: Seaweed['credentials']): Record<string, string> {
    return {
      AWS_ACCESS_KEY_ID: accessKeyId,
      AWS_SECRET_ACCESS_KEY: secretAccessKey,
      AWS_ENDPOINT_URL: this.endpoint,
      AWS_REGION: this.region,
    }
  }

  static async create(): Promise<Seaweed> {
    return new Seaweed(await loopbackPorts(portFlags.map(() => 0)))
  }

  async start(): Promise<void> {
    const folder = this.#folder
    this.#server = spawn(
      process.env['KARST_WEED'] ?? condaProgram(['seaweedfs'], 'weed'),
      [
        'server',
        '-s3',
        `-dir=${folder}`,
        '-ip=127.0.0.1',
        '-ip.bind=127.0.0.1',
        '-s3.ip.bind=127.0.0.1',
        '-master.telemetry=false',
        '-s3.port.iceberg=0',
        '-s3.iam.readOnly=false',
        `-s3.config=${join(folder, 's3.json')}`,
        '-master.volumeSizeLimitMB=256',
        '-volume.max=32',
        '-volume.minFreeSpace=0',
        ...portFlags.map((flag, at) => `${flag}=${this.#ports[at]}`),
      ],
      { cwd: folder, stdio: 'ignore' },
    )
    await waitFor(
      'SeaweedFS',
      patienceMs,
      async () => {
        await this.client.send(new CreateBucketCommand({ Bucket: 'backups' })).catch(() => undefined)
        return await this.client
          .send(new PutObjectCommand({ Bucket: 'backups', Key: 'ready', Body: randomBytes(1 << 20) }))
          .catch(() => undefined)
      },
      500,
    )
    // SeaweedFS 4.18 can take 20 s for its next write.
    await this.client.send(new PutObjectCommand({ Bucket: 'backups', Key: 'ready', Body: randomBytes(2) }))
  }

  async kill(): Promise<void> {
    if (this.#server?.kill('SIGKILL') === true) await once(this.#server, 'exit')
  }

  async close(): Promise<void> {
    await this.kill()
    rmSync(this.#folder, { recursive: true, force: true })
  }
}
