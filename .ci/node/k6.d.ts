// What k6 scripts among the examples can use. Their imports have no types.
declare module 'k6*';
declare module 'https://*';
declare const __ENV: Record<string, string | undefined>;
declare const __ITER: number;
declare const __VU: number;
declare function open(path: string): string;
declare function open(path: string, mode: 'b'): ArrayBuffer;
