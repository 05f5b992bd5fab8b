// openapi.test.mjs compiles this file next to the clients that it generates.
import createClient from 'openapi-fetch';
import type { paths } from './schema';
import { getKey, putKey, type PutKeyData } from './sdk';
import { client } from './sdk/client.gen';

type PutBody = paths['/key']['put']['requestBody']['content']['application/json'];
// @ts-expect-error A value is required.
export const withoutValue: PutBody = { ttl_ms: 1 };
// @ts-expect-error The same holds for the second generator.
export const alsoWithoutValue: PutKeyData['body'] = { ttl_ms: 1 };

export async function main(baseUrl: string, Authorization: string): Promise<(string | undefined)[]> {
  const api = createClient<paths>({ baseUrl, headers: { Authorization } });
  client.setConfig({ baseUrl, headers: { Authorization } });
  const header = { 'X-Invoke-KV': '1' };
  const query = { project: 'shop', key: 'k' };

  await api.POST('/projects', { params: { header }, body: { name: 'shop' } });
  const name: string = (await api.GET('/project', { params: { query: { name: 'shop' } } })).data!.name;
  await api.PUT('/key', { params: { header, query }, body: { value: 'one' } });
  const { data } = await getKey({ query, throwOnError: true });
  await putKey({ query, headers: header, body: { value_base64: '/w==', if_version: data.version }, throwOnError: true });
  const binary = await api.GET('/key', { params: { query } });
  const code: string = (await getKey({ query: { ...query, key: 'absent' } })).error!.error.code;
  return [name, data.value, binary.data?.value_base64, code];
}
